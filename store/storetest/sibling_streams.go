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

func removalSparesSiblings(s *subject) {
	before := s.siblingStream("before")
	after := s.siblingStream("after")
	for _, stream := range []*subject{before, s, after} {
		stream.createStream(1, "g", "h")
		stream.fillPartition(0, 4)
		stream.leaveUnfinished("g", 0, 4, 1, 2)
		stream.leaveUnfinished("h", 0, 4, 1, 2)
		stream.trimAll(3)
	}
	check := func(removal string) {
		s.Helper()
		for _, sibling := range []*subject{before, after} {
			equalList(s, "dead letters after "+removal, sibling.deadLetterIDs("g"), []string{"0-1"})
			equalList(s, "events in the log after "+removal, sibling.allIDs(), []string{"0-4"})
		}
	}
	erased, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"0-1"}})
	s.noError(err)
	equal(s, "events erased", erased, 1)
	check("an erasure")
	s.seek("g", rheo.End)
	s.deleteGroup("h")
	s.trimAll(4)
	check("a trim")
	s.deleteStream()
	check("a deletion")
	s.clock.Advance(2 * time.Hour)
	for _, sibling := range []*subject{before, after} {
		equalList(s, "retries", sibling.finishAll("h"), []string{"0-2"})
	}
}

func scheduleSparesSiblings(s *subject) {
	before := s.siblingStream("before")
	after := s.siblingStream("after")
	for _, stream := range []*subject{before, s, after} {
		stream.createStream(1)
		stream.schedule(s.laterEvents(0, "due")...)
		stream.schedule(s.laterEvents(time.Minute, "cancelled")...)
		stream.schedule(s.laterEvents(time.Hour, "deleted")...)
	}
	before.appendEvents(newEvent("taken"))
	after.appendEvents(newEvent("taken"))
	found, err := s.store.(rheo.Scheduler).FindIDs(s.Context(), s.stream.Name(), map[int][]string{0: {"taken"}})
	s.noError(err)
	equal(s, "events found by an ID of the other streams", len(found), 0)
	equal(s, "cancelled", s.cancel("", "cancelled"), true)
	equal(s, "events appended", s.appendDueAfter(0), 1)
	s.checkScheduled("deleted")
	s.deleteStream()
	before.checkScheduled("due", "cancelled", "deleted")
	after.checkScheduled("due", "cancelled", "deleted")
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
	equal(s, "events erased", s.eraseInRanges(map[int][]store.Range{1: {{From: 2, To: 2}}}), 1)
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
