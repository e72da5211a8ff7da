package storetest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// rejectMany appends n events to a partition and dead-letters them in group "g" with a single call.
func (s *subject) rejectMany(partition, n int) {
	s.Helper()
	s.fillPartition(partition, n)
	deliveries := s.fetchEvents("g", n)
	equal(s, "deliveries", len(deliveries), n)
	s.reject("no", deliveries...)
}

// A store may maintain a counter instead of counting its dead letters, and every call that changes them must update it.
func deadLetterCountFollows(s *subject) {
	s.createStream(2, "g")
	group := s.stream.Group("g")
	check := func(after string, want int) {
		s.Helper()
		equal(s, "dead letters counted after "+after, s.groupInfo("g").DeadLetters, int64(want))
		equal(s, "dead letters after "+after, len(s.deadLetters("g")), want)
	}
	s.rejectMany(0, 300)
	s.rejectMany(1, 5)
	check("rejects", 305)
	s.repair("g", store.Discard, map[int][]store.Range{0: {{From: 10, To: 19}}})
	check("a discard", 295)
	s.repair("g", store.Redrive, map[int][]store.Range{0: {{From: 30, To: 32}}})
	s.ack(s.fetchEvents("g", 3)...)
	check("a redrive", 292)
	s.repair("g", store.Replay, map[int][]store.Range{0: {{From: 10, To: 11}}})
	s.reject("again", s.fetchEvents("g", 2)...)
	check("finished events have failed", 294)
	_, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{idAt(0, 100), idAt(0, 15)}})
	s.noError(err)
	check("an erasure", 293)
	s.rejectMany(0, 1)
	check("one more", 294)
	s.seek("g", rheo.Beginning)
	check("a seek", 0)
	s.noError(group.Delete(s.Context()))
}

// checkLastFailedNow checks that the group's LastFailedAt is now. It may be zero if the store does not implement
// rheo.LastDeadLetterReader.
func (s *subject) checkLastFailedNow() {
	s.Helper()
	if at := s.groupInfo("g").LastFailedAt; !at.IsZero() || hasInterface[rheo.LastDeadLetterReader](s.store) {
		s.checkTime("time of the last dead letter", at, s.clock.Now())
	}
}

func recentDeadLetters(s *subject) {
	s.createStream(2, "g")
	equal(s, "time of the last dead letter", s.groupInfo("g").LastFailedAt, time.Time{})
	s.rejectMany(0, 1100)
	s.rejectMany(1, 2)
	s.checkLastFailedNow()
	s.clock.Advance(48 * time.Hour)
	since := s.clock.Now().Add(-time.Hour)
	find := func() []rheo.DeadLetter {
		s.Helper()
		letters, isCut, err := s.stream.Group("g").RecentDeadLetters(s.Context(), since)
		s.noError(err)
		equal(s, "is cut", isCut, false)
		return letters
	}
	equal(s, "recent dead letters", len(find()), 0)
	s.rejectMany(0, 600) // more than the first read returns
	s.clock.Advance(time.Minute)
	s.rejectMany(1, 1)
	letters := find()
	equal(s, "recent dead letters", len(letters), 601)
	equal(s, "reason", letters[0].Reason, "no")
	equal(s, "attempts", letters[0].Attempts, 1)
	equal(s, "partition of the newest", letters[0].Partition, 1)
	equal(s, "sequence of the newest", letters[0].Sequence, 3)
	s.checkTime("time of the newest", letters[0].FailedAt, s.clock.Now())
	s.checkLastFailedNow()
	if slices.ContainsFunc(letters[1:], func(d rheo.DeadLetter) bool { return d.Partition != 0 || d.Sequence <= 1100 }) {
		s.Errorf("an old dead letter counts as recent")
	}
	if _, _, err := s.stream.Group("other").RecentDeadLetters(s.Context(), since); !errors.Is(err, rheo.ErrNotFound) {
		s.Errorf("for a missing group, the error is %v", err)
	}
}

func deadLetterAtPlace(s *subject) {
	s.createStream(3, "g")
	for partition := range 3 {
		s.rejectMany(partition, 3)
	}
	find := func(conditions ...rheo.Condition) (ids []string) {
		s.Helper()
		for letter, err := range s.stream.Group("g").DeadLetters(s.Context(), rheo.Filter{Where: conditions}) {
			s.noError(err)
			ids = append(ids, letter.ID)
		}
		return ids
	}
	is := func(field string, n int) rheo.Condition { return rheo.Condition{Field: field, Op: "=", Value: n} }
	equalList(s, "one place", find(is("partition", 1), is("sequence", 2)), []string{idAt(1, 2)})
	equalList(s, "the first place", find(is("partition", 1), is("sequence", 1)), []string{idAt(1, 1)})
	equalList(s, "a partition", find(is("partition", 1)), []string{idAt(1, 1), idAt(1, 2), idAt(1, 3)})
	equalList(s, "a sequence", find(is("sequence", 3)), []string{idAt(0, 3), idAt(1, 3), idAt(2, 3)})
	equalList(s, "no such sequence", find(is("partition", 1), is("sequence", 4)), nil)
	equalList(s, "no such partition", find(is("partition", 7)), nil)
}

// After the trim, the first two dead letters of each partition exist only as retained copies, while the others are
// still in the log.
func deadLettersByIDAndKey(s *subject) {
	s.createStream(2, "g")
	for partition := range 2 {
		events := make([]rheo.Event, 4)
		for i := range events {
			events[i] = rheo.Event{ID: idAt(partition, int64(i+1)), Key: fmt.Sprint("key ", i%2)}
		}
		s.appendTo(partition, events...)
	}
	s.reject("no", s.fetchEvents("g", 8)...)
	_, err := s.store.Trim(s.Context(), store.TrimRequest{Stream: s.stream.Name(), Through: []int64{2, 2}, Limit: 1000})
	s.noError(err)
	find := func(group string, ids ...string) (found []string, err error) {
		letters, err := rheo.Collect(s.stream.Group(group).DeadLetters(s.Context(), rheo.Filter{IDs: ids}))
		for i := range letters {
			found = append(found, letters[i].ID)
		}
		return found, err
	}
	found, err := find("g", "1-2", "0-4", "missing", "0-1")
	s.noError(err)
	equalList(s, "dead letters", found, []string{"0-1", "0-4", "1-2"})
	_, err = find("other", "missing")
	s.checkError("a missing group", err, rheo.ErrNotFound)

	erased, err := s.stream.EraseKeys(s.Context(), "key 0")
	s.noError(err)
	equal(s, "events erased by key", erased, 4)
	erased, err = s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"1-2"}})
	s.noError(err)
	equal(s, "events erased by ID", erased, 1)
	found, err = find("g")
	s.noError(err)
	equalList(s, "dead letters that are left", found, []string{"0-2", "0-4", "1-4"})
}
