package storetest

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check that nothing from a deleted stream or group shows up in a new one with the same name, not even
// through another process's cache.

func deletionCases() []testCase {
	return []testCase{
		{name: "a deleted stream is gone for every call", run: deletedStreamIsGone},
		{name: "a stream with the name of a deleted one is new", run: recreatedStreamIsNew},
		{name: "a deleted group is gone, and the others stay", run: deletedGroupIsGone},
		{name: "other streams lose nothing to an erasure, a trim or a deletion", run: removalSparesSiblings},
		{name: "other groups lose no waiting event to a seek or a deletion", run: cleanupSparesWaiting},
		{name: "other processes notice a deletion", needs: []ability{shared}, run: othersNoticeDeletion},
		{name: "a deletion lasts over a restart", needs: []ability{durable}, run: deletionAfterRestart},
		{name: "created again: the IDs are new, and last", needs: []ability{identities}, run: idsAreNew},
		{name: "created again: readers end", needs: []ability{identities}, run: readersEnd},
		{name: "created again: each call of another process finds the new stream", isLarge: true, needs: []ability{identities}, run: callsFindNewStream},
		{name: "created again: requests for the old stream change nothing", needs: []ability{identities}, run: oldRequestsFail},
	}
}

func (s *subject) deleteStream() {
	s.Helper()
	s.noError(s.stream.Delete(s.Context()))
}

func (s *subject) deleteGroup(group string) {
	s.Helper()
	s.noError(s.stream.Group(group).Delete(s.Context()))
}

// checkCallsMissing checks that every call that depends on the given stream or group reports it as missing.
func (s *subject) checkCallsMissing(needs scope, missing string) {
	s.Helper()
	for _, c := range allCalls() {
		if c.needs == needs || c.needs == aGroup && needs == aStream {
			s.checkMissing(c.name, c.do(s.Context(), s.store, s.stream.Name(), "g"), missing)
		}
	}
}

func deletedStreamIsGone(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 3)
	other, err := s.client.EnsureStream(s.Context(), s.stream.Name()+"2", nil)
	s.noError(err)
	_, err = other.Append(s.Context(), newEvent("a"))
	s.noError(err)
	s.fetchEvents("g", 2)
	s.deleteStream()
	s.checkCallsMissing(aStream, "stream")
	s.checkMissing("deleting it again", s.stream.Delete(s.Context()), "stream")
	infos, err := s.client.Streams(s.Context())
	s.noError(err)
	equal(s, "streams", len(infos), 1)
	equal(s, "events of another stream", infos[0].Events, 1)
}

func recreatedStreamIsNew(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(1, 5)
	d := s.fetchEvents("g", 5)
	s.reject("broken", d[:2]...)
	for _, partitions := range []int{1, 3} {
		s.deleteStream()
		s.createStream(partitions)
		equal(s, "events", s.streamInfo().Events, 0)
		equal(s, "groups", s.countGroups(), 0)
		s.createGroup("g", rheo.GroupConfig{})
		equal(s, "dead letters", len(s.deadLetters("g")), 0)
		s.checkError("using a lease of the deleted stream", s.tryAck(s.store, d[3]), rheo.ErrStaleLease)
		equal(s, "sequence of an ID that the deleted stream had", s.appendTo(0, newEvent("1-1"))[0].Sequence, 1)
		equalList(s, "events of the group", s.finishAll("g"), []string{"1-1"})
	}
}

func (s *subject) countGroups() int {
	s.Helper()
	groups, err := s.stream.Groups(s.Context())
	s.noError(err)
	return len(groups)
}

func deletedGroupIsGone(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 1, 2, 3)
	s.reject("broken", d[0])
	s.reject("broken", s.fetchNext("other", 1)...)
	s.deleteGroup("g")
	s.checkCallsMissing(aGroup, "group")
	s.checkMissing("deleting it again", s.stream.Group("g").Delete(s.Context()), "group")
	equal(s, "groups", s.countGroups(), 1)
	s.checkDeadLetters("other", 1)
	s.createGroup("g", rheo.GroupConfig{})
	s.checkError("using a lease of the deleted group", s.tryAck(s.store, d[1]), rheo.ErrStaleLease)
	equal(s, "dead letters", len(s.deadLetters("g")), 0)
	equalList(s, "events", s.finishAll("g"), []string{"0-1", "0-2", "0-3", "0-4"})
}

// The other process uses the stream and the group before they are deleted, so it may have cached them.
func othersNoticeDeletion(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	other := s.joinStore()
	use := func() error {
		_, _, err := s.tryAppend(other, nil, eventsIn(0, "x")...)
		if err != nil {
			return err
		}
		d, err := s.tryFetch(other, "g", store.FetchRequest{})
		if err != nil {
			return err
		}
		return s.tryAck(other, d...)
	}
	s.noError(use())
	s.deleteGroup("g")
	s.checkMissing("using a deleted group", use(), "group")
	s.createGroup("g", rheo.GroupConfig{})
	s.noError(use())
	s.deleteStream()
	_, err := s.tryFetch(other, "g", store.FetchRequest{})
	s.checkMissing("fetching from a deleted stream", err, "stream")
	s.checkMissing("using a deleted stream", use(), "stream")
	s.createStream(1, "g")
	s.noError(use())
	equal(s, "events of the new stream", s.streamInfo().Events, 1)
	s.checkFinished("g")
}

func deletionAfterRestart(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 3)
	s.deleteGroup("g")
	s.reopenStore()
	equal(s, "groups", s.countGroups(), 1)
	s.deleteStream()
	s.reopenStore()
	infos, err := s.client.Streams(s.Context())
	s.noError(err)
	equal(s, "streams", len(infos), 0)
	s.createStream(1, "g")
	equal(s, "events", s.streamInfo().Events, 0)
}
