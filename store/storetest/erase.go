package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An erased event loses its content everywhere, including in dead letters. It keeps its sequence and its ID, so that
// repeating the append cannot bring it back.

func eraseCases() []testCase {
	return []testCase{
		{name: "erased events have no content, and keep their place", run: erasedEventsKeepPlace},
		{name: "an erased ID stores nothing when it is appended again", run: erasedIDIsKnown},
		{name: "erased IDs can be listed", needs: []ability{erasedReader}, run: erasedIDsAreListed},
		{name: "for every group an erased event is finished", run: erasedEventIsFinished},
		{name: "an erased event's delay no longer blocks its key", run: erasedDelayIsDropped},
		{name: "a dead letter that only its group has is erased, too", run: keptEventIsErased},
		{name: "every range of every partition is erased to its ends", run: eraseCoversEachRange},
		{name: "Erase reaches the end of a long range", isLarge: true, run: eraseOfLongRange},
		{name: "the other leases of an erased event's batch stay valid", run: eraseInBatch},
		{name: "an erased event stays known if a trim ends just before it", run: trimEndsBeforeErased},
		{name: "erased events stay erased after a restart", needs: []ability{durable}, run: erasedAfterRestart},
	}
}

func (s *subject) appendPeople(keys ...string) {
	s.Helper()
	for i, key := range keys {
		s.appendTo(0, rheo.Event{
			ID: fmt.Sprint("e", i+1), Key: key, Type: "order", Payload: fmt.Appendf(nil, `{"name":%q}`, key), Metadata: map[string]string{"name": key},
		})
	}
}

func (s *subject) erase(keys ...string) int64 {
	s.Helper()
	n, err := s.stream.Erase(s.Context(), rheo.Filter{Keys: keys})
	s.noError(err)
	return n
}

func erasedEventsKeepPlace(s *subject) {
	s.createStream(1, "g")
	s.appendPeople("alice", "bob", "alice", "carol")
	equal(s, "events erased", s.erase("alice"), 2)
	equal(s, "events erased again", s.erase("alice"), 0)
	equalList(s, "all events", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), []string{"e2", "e4"})
	for name, filter := range map[string]rheo.Filter{
		"key": {Keys: []string{"alice"}}, "empty key": {Keys: []string{""}}, "ID": {IDs: []string{"e1"}},
		"metadata": where("metadata.name", "=", "alice"), "payload": where("payload.name", "=", "alice"),
		"missing metadata": where("metadata.name", "!=", "bob"),
	} {
		for _, id := range s.queryIDs(filter, rheo.QueryOptions{}) {
			if id == "e1" || id == "e3" {
				s.Errorf("a query by %s finds the erased event %s", name, id)
			}
		}
	}
	read, err := s.tryRead(s.store, 0, 0, 10)
	s.noError(err)
	equalList(s, "Read", idsOf(read), []string{"e2", "e4"})
	equalList(s, "last sequence", s.streamInfo().Last, []int64{4})
	equalList(s, "events of a group", s.finishAll("g"), []string{"e2", "e4"})
	s.checkFinished("g")
	equal(s, "events that the group has missed", s.groupInfo("g").Missed, 0)
}

func erasedIDIsKnown(s *subject) {
	s.createStream(1)
	s.appendPeople("alice", "bob")
	s.erase("alice")
	again := rheo.Event{ID: "e1", Type: "order", Key: "alice", Payload: []byte(`{"name":"alice"}`)}
	for _, e := range []rheo.Event{again, {ID: "e1", Payload: []byte("1")}} {
		stored := s.appendTo(0, e, newEvent("e2-"+e.Key))
		equal(s, "sequence of the erased ID", stored[0].Sequence, 1)
		equal(s, "payload of the erased ID", string(stored[0].Payload), "")
	}
	equalList(s, "events", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), []string{"e2", "e2-alice", "e2-"})
}

var erasedReader = ability{"rheo.ErasedReader", func(s *subject) bool { return hasInterface[rheo.ErasedReader](s.store) }}

func erasedIDsAreListed(s *subject) {
	s.createStream(2)
	s.appendPeople("alice", "alice", "bob", "alice", "alice")
	before, err := s.tryRead(s.store, 0, 1, 1)
	s.noError(err)
	s.erase("alice")
	s.trim(1, 1, 0)
	read := func(partition int, after int64, limit int) []rheo.Event {
		erased, err := s.store.(rheo.ErasedReader).ReadErased(s.Context(), store.ReadRequest{
			Stream: s.stream.Name(), Partition: partition, After: after, Limit: limit,
		})
		s.noError(err)
		return erased
	}
	equalList(s, "erased events that the log has", idsOf(read(0, 0, 100)), []string{"e2", "e4", "e5"})
	equalList(s, "erased events among the sequences 3 and 4", idsOf(read(0, 2, 2)), []string{"e4"})
	equal(s, "erased events of another partition", len(read(1, 0, 100)), 0)
	want := before[0]
	want.Key = ""
	want.Metadata = nil
	want.Payload = nil
	equal(s, "what is left", fmt.Sprint(read(0, 1, 1)), fmt.Sprint([]rheo.Event{want}))
}

func erasedEventIsFinished(s *subject) {
	s.createStream(1, "g", "late")
	s.createGroup("ordered", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.appendPeople("alice", "alice", "alice", "bob", "alice")
	d := s.fetchNext("g", 1, 2, 3, 4)
	s.reject("alice has no card", d[0])
	s.retry("alice was not at home", time.Hour, d[1])
	ordered := s.fetchEvents("ordered", 1)
	equal(s, "events erased", s.erase("alice"), 4)
	equal(s, "dead letters", len(s.deadLetters("g")), 0)
	equal(s, "pending events", len(s.readPendingPages("g", 10)), 1)
	for _, lost := range []*rheo.Delivery{d[2], ordered[0]} {
		s.checkError("using the lease of an erased event", s.tryAck(s.store, lost), rheo.ErrStaleLease)
	}
	s.ack(d[3])
	s.clock.Advance(2 * time.Hour)
	for group, want := range map[string][]string{"g": nil, "late": {"e4"}, "ordered": {"e4"}} {
		equalList(s, "events of group "+group, s.finishAll(group), want)
		s.checkFinished(group)
	}
	s.repair("g", store.Replay, map[int][]store.Range{0: {{From: 1, To: 5}}})
	equalList(s, "events after a replay", s.finishAll("g"), []string{"e4"})
	s.checkFinished("g")
}

func erasedDelayIsDropped(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendPeople("alice", "alice")
	d := s.fetchNext("g", 1, 2)
	s.retry("alice was not at home", time.Hour, d[0])
	s.retry("alice was busy", time.Minute, d[1])
	erased, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"e1"}})
	s.noError(err)
	equal(s, "events erased", erased, 1)
	equal(s, "events before the remaining delay has elapsed", len(s.fetchEvents("g", 1)), 0)
	s.clock.Advance(2 * time.Minute)
	s.fetchNext("g", 2)
}

func keptEventIsErased(s *subject) {
	s.createStream(1, "g")
	s.appendPeople("alice", "bob", "alice")
	s.reject("no card", s.fetchNext("g", 1, 2, 3)...)
	s.trimAll(3)
	s.redrive("g", s.deadLetters("g")[2])
	equal(s, "events erased", s.erase("alice"), 2)
	equal(s, "dead letter that is left", s.checkDeadLetters("g", 2)[0].Key, "bob")
	equal(s, "events that come again", len(s.finishAll("g")), 0)
	equal(s, "unfinished", s.groupInfo("g").Unfinished, 0)
}

func erasedAfterRestart(s *subject) {
	s.createStream(1, "g")
	s.appendPeople("alice", "bob")
	s.retry("alice was not at home", 0, s.fetchNext("g", 1)...)
	s.erase("alice")
	s.reopenStore()
	equalList(s, "events", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), []string{"e2"})
	equal(s, "sequence of the erased ID", s.appendTo(0, newEvent("e1"))[0].Sequence, 1)
	equalList(s, "events of the group", s.finishAll("g"), []string{"e2"})
	s.checkFinished("g")
}
