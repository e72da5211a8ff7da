package storetest

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A store may keep all streams in one table or key space. These cases give several streams the same groups, IDs and
// names, remove data from one of them, and check that the others have lost nothing. The changed stream is created
// second of three, so that it has a sibling on each side.

// siblingStream returns a subject for another stream of the same store.
func (s *subject) siblingStream(suffix string) *subject {
	sibling := *s
	sibling.stream = s.client.Stream(s.stream.Name() + "-" + suffix)
	sibling.filled = make(map[int]int64)
	return &sibling
}

// In each stream and group, events 1 and 3 are dead letters, and event 2 waits for a retry.
// The log begins with event 4.
func removalSparesSiblings(s *subject) {
	for _, stream := range []*subject{s.siblingStream("before"), s, s.siblingStream("after")} {
		stream.ensureConfig(rheo.StreamConfig{Partitions: 1, IndexKeys: true})
		stream.appendPeople("alice", "bob", "alice", "alice", "bob")
		for _, group := range []string{"g", "h"} {
			stream.createGroup(group, rheo.GroupConfig{})
			stream.settleByID(group, []string{"e1", "e3"}, []string{"e2"})
		}
		stream.trimAll(3)
	}
	siblings := func() []*subject { return []*subject{s.siblingStream("before"), s.siblingStream("after")} }
	check := func(step string) {
		s.Helper()
		for _, sibling := range siblings() {
			equalList(s, "first sequence after "+step, sibling.streamInfo().First, []int64{4})
			equalList(s, "dead letters after "+step, sibling.deadLetterIDs("g"), []string{"e1", "e3"})
			equalList(s, "events in the log after "+step, sibling.allIDs(), []string{"e4", "e5"})
			ofKey := sibling.queryIDs(rheo.Filter{Keys: []string{"alice"}}, rheo.QueryOptions{})
			equalList(s, "events of a key after "+step, ofKey, []string{"e4"})
		}
	}
	erased, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"e1"}})
	s.noError(err)
	equal(s, "events erased by ID", erased, 1)
	equal(s, "events erased by key", s.erase("alice"), 2)
	check("an erasure")
	s.seek("g", rheo.End)
	s.deleteGroup("h")
	s.trimAll(5)
	check("a trim")
	s.deleteStream()
	check("a deletion")
	s.forgetCachedEvents()
	check("a restart")
	s.clock.Advance(2 * time.Hour)
	for _, sibling := range siblings() {
		equalList(s, "retries", sibling.finishAll("h"), []string{"e2"})
		sibling.repair("g", store.Redrive, nil)
		equalList(s, "events after a redrive", sortIDs(sibling.finishAll("g")), []string{"e1", "e2", "e3"})
	}
}

func scheduleSparesSiblings(s *subject) {
	before := s.siblingStream("before")
	after := s.siblingStream("after")
	for _, stream := range []*subject{before, s, after} {
		stream.createStream(1)
		stream.schedule(s.laterEvents(0, "due")...)
		stream.schedule(s.laterEvents(time.Hour, "cancelled", "erased", "deleted", "replaced")...)
	}
	for _, sibling := range []*subject{before, after} {
		sibling.appendEvents(newEvent("logged"))
		if transactions.has(s) {
			sibling.commitEvents(newEvent("committed"))
		}
	}
	found, err := s.store.(rheo.Scheduler).FindIDs(s.Context(), s.stream.Name(), map[int][]string{0: {"logged", "committed"}})
	s.noError(err)
	equal(s, "events found by the IDs of the other streams", len(found), 0)
	s.schedule(s.laterEvents(time.Minute, "logged", "committed")...)
	s.schedule(s.laterEvents(time.Minute, "replaced")...)
	equal(s, "cancelled", s.cancel("", "cancelled"), true)
	erased, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"erased"}})
	s.noError(err)
	equal(s, "events erased", erased, 1)
	equal(s, "events appended", s.appendDueAfter(time.Minute), 4)
	equalList(s, "log", sortIDs(s.allIDs()), []string{"committed", "due", "logged", "replaced"})
	s.checkScheduled("deleted")
	s.deleteStream()
	before.checkScheduled("due", "cancelled", "erased", "deleted", "replaced")
	after.checkScheduled("due", "cancelled", "erased", "deleted", "replaced")
}

// So many events wait in each group and partition that a store may move them into a separate structure. An erasure
// rewrites some of those structures, and a seek and a deletion abandon others. The store must remove only the latter.
func cleanupSparesWaiting(s *subject) {
	const n = ledger.FewDelayed + 2

	groups := []string{"deleted", "kept", "moved"}
	s.createStream(2, groups...)
	for partition := range 2 {
		s.fillPartition(partition, n)
		for _, group := range groups {
			s.retry("down", time.Hour, s.fetchPartition(group, partition, n)...)
		}
		s.fillPartition(partition, 1)
		for _, group := range groups {
			s.ack(s.fetchPartition(group, partition, 1)...) // a fetch makes the store move the waiting events
		}
	}
	equal(s, "events erased", s.eraseRanges(map[int][]store.Range{1: {{From: 2, To: 2}}}), 1)
	s.seek("moved", rheo.End)
	s.deleteGroup("deleted")
	s.trimAll(n, n)
	s.trimAll(n, n)
	s.clock.Advance(2 * time.Hour)
	equal(s, "events of the group that has moved", len(s.finishAll("moved")), 0)
	ids := s.finishAll("kept")
	s.checkEachOnce("events of the other group", ids, nil)
	equal(s, "events of the other group", len(ids), 2*n-1)
}
