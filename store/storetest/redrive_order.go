package storetest

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// In an ordered group, a redrive leaves the dead letters that later events have overtaken. The client decides that from
// the log, the pending events and the dead letters, so these cases check that the store's answers add up.

func redriveOrderCases() []testCase {
	return []testCase{
		{name: "a dead letter stays if a later event of its key is finished or in flight", run: overtakenByKey},
		{name: "a dead letter stays if a later event of its ordered partition is finished", run: overtakenInPartition},
		{name: "later events that wait or are dead letters follow the redriven one", run: notOvertakenByWaiting},
		{name: "some of a key's dead letters can be redriven without the others", run: redriveOfSomeLetters},
		{name: "an event that the filter has skipped overtakes nothing", needs: []ability{historyKeeper}, run: notOvertakenByFiltered},
		{name: "a dead letter stays if later events are erased", run: redriveBeforeErased},
		{name: "an erasure by key holds back no other key's dead letters", needs: knowsErasures, run: redriveAfterErasureByKey},
		{name: "any other erasure holds back the dead letters before it", needs: knowsErasures, run: redriveAfterMixedErasures},
		{name: "an erasure by key holds back an ordered partition", needs: []ability{reorderer}, run: redriveAfterErasureInPartition},
		{name: "erasures before a group existed hold back nothing", needs: knowsErasures, run: redriveInLaterGroup},
		{name: "a dead letter stays if later events are trimmed", run: redriveBeforeTrimmed},
		{name: "a group without order redrives everything", run: redriveWithoutOrder},
		{name: "an overtaken dead letter can be replayed in order, or redriven on request", run: overtakenHasTwoWaysOn},
		{name: "random redrives with order per key match a model", run: randomRedrives(rheo.OrderingKey)},
		{name: "random redrives with order per partition match a model", run: randomRedrives(rheo.OrderingPartition)},
	}
}

// playOutcomes appends an event for each letter in keys, and lets group "g" fetch it. The letter at the same index in
// outcomes says what happens next: the event becomes (d)ead, is (f)inished, (w)aits for a retry, or stays (i)n flight.
// With (n), the group does not fetch it.
func (s *subject) playOutcomes(keys, outcomes string) {
	s.Helper()
	for i, outcome := range outcomes {
		s.appendKeys(keys[i : i+1])
		if outcome == 'n' {
			continue
		}
		d := s.fetchNext("g", s.filled[0])
		switch outcome {
		case 'd':
			s.reject("a bug", d...)
		case 'f':
			s.ack(d...)
		case 'w':
			s.retry("a bug", time.Hour, d...)
		}
	}
}

// checkRedriveAll redrives all dead letters of group "g", and expects those with the given sequences to stay. It returns
// the error's message.
func (s *subject) checkRedriveAll(left ...int64) string {
	s.Helper()
	before := s.groupInfo("g").DeadLetters
	n, err := s.stream.Group("g").RedriveAll(s.Context(), rheo.Filter{})
	s.checkDeadLetters("g", left...)
	equal(s, "dead letters redriven", n, before-int64(len(left)))
	return s.checkLeft(err, len(left))
}

func (s *subject) checkLeft(err error, left int) string {
	s.Helper()
	if left == 0 {
		s.noError(err)
		return ""
	}
	s.checkError("a redrive of overtaken dead letters", err, rheo.ErrConflict)
	for _, part := range []string{fmt.Sprintf(": %d dead letter", left), "Replay", "AllowOutOfOrder"} {
		if !strings.Contains(err.Error(), part) {
			s.Fatalf("the error lacks %q: %v", part, err)
		}
	}
	return err.Error()
}

func (s *subject) createWithOrdering(ordering rheo.Ordering) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: ordering})
}

func overtakenByKey(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("abc-daab-d", "dddddfdifd")
	_, err := s.stream.Group("g").Discard(s.Context(), rheo.DeadLetter{Event: rheo.Event{Sequence: 10}})
	s.noError(err)
	s.checkRedriveAll(1, 2, 5)
	s.fetchAll("g", 3, 4, 7)
}

func overtakenInPartition(s *subject) {
	s.createWithOrdering(rheo.OrderingPartition)
	s.playOutcomes("a-bc-d", "ddfddn")
	s.checkRedriveAll(1, 2)
	s.fetchAll("g", 4, 5, 6)
}

func notOvertakenByWaiting(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("aaabaa", "ddwfnn")
	s.fetchAll("g")
	s.checkRedriveAll()
	s.clock.Advance(2 * time.Hour)
	equalList(s, "events", s.finishAll("g"), []string{"0-1", "0-2", "0-3", "0-5", "0-6"})
}

func redriveOfSomeLetters(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("aaaa", "dddd")
	letters := s.deadLetters("g")
	equal(s, "dead letters redriven", s.redrive("g", letters[2], letters[0]), 2)
	s.ack(s.fetchAll("g", 1, 3)...)

	// The events that are no longer dead letters count neither as redriven nor as left.
	n, err := s.stream.Group("g").Redrive(s.Context(), letters...)
	equal(s, "dead letters redriven", n, 1)
	s.checkLeft(err, 1)
	s.checkDeadLetters("g", 2)
}

func notOvertakenByFiltered(s *subject) {
	s.createStream(1)
	selectTypes := func(types ...string) {
		operator := rheo.New(s.store, &rheo.Options{IsOperator: true, Logger: slog.New(slog.DiscardHandler)})
		config := &rheo.GroupConfig{Ordering: rheo.OrderingPartition, Filter: rheo.Filter{Types: types}}
		_, err := operator.Stream(s.stream.Name()).EnsureGroup(s.Context(), "g", config)
		s.noError(err)
	}
	selectTypes("type a", "type b")
	s.playOutcomes("aba", "dfd")
	selectTypes("type a")
	s.appendKeys("bc")
	s.fetchAll("g")
	selectTypes("type a", "type c")

	// Event 2 was handled before its type left the filter, whereas events 4 and 5 were skipped.
	s.checkRedriveAll(1)
	s.reject("a bug", s.fetchAll("g", 3)...)

	equal(s, "events replayed", s.replay("g", rheo.Filter{Types: []string{"type c"}}), 1)
	s.ack(s.fetchAll("g", 5)...)
	s.checkRedriveAll(1, 3)
}

func redriveBeforeErased(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("a-abc", "ddfdf")
	s.eraseRanges(map[int][]store.Range{0: {{From: 3, To: 3}}})
	equal(s, "the error names the erasure", strings.Contains(s.checkRedriveAll(1), "erasure"), true)
	s.reject("a bug", s.fetchAll("g", 2, 4)...)
	s.eraseRanges(map[int][]store.Range{0: {{From: 5, To: 5}}})
	s.checkRedriveAll(1, 4)
}

var knowsErasures = []ability{historyKeeper, {"rheo.ErasedReader", func(s *subject) bool { return hasInterface[rheo.ErasedReader](s.store) }}}

func redriveAfterErasureByKey(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("abcbdcae", "dddfffdf")
	s.erase("b")
	s.erase("e", "d")
	s.checkRedriveAll(3)
	s.fetchAll("g", 1, 7)
}

// Event 2 is erased without a record, as by an earlier release, and event 6 by a filter with more than its key.
func redriveAfterMixedErasures(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("axbycydz", "dfdfdfdf")
	s.eraseRanges(map[int][]store.Range{0: {{From: 2, To: 2}}})
	s.erase("z")
	message := s.checkRedriveAll(1)
	equal(s, "the error names only the erasure", strings.Contains(message, "an erasure has") && !strings.Contains(message, "retention"), true)
	s.reject("a bug", s.fetchAll("g", 3, 5, 7)...)

	filter := sequencesFrom(6)
	filter.Keys = []string{"y"}
	_, err := s.stream.Erase(s.Context(), filter)
	s.noError(err)
	s.erase("y")
	s.checkRedriveAll(1, 3, 5)
}

func redriveAfterErasureInPartition(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("ab", "df")
	s.erase("b")
	s.setOrdering("g", rheo.OrderingPartition)
	s.checkRedriveAll(1)
}

func redriveInLaterGroup(s *subject) {
	s.createStream(1)
	s.appendKeys("ab")
	s.erase("b")
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.reject("a bug", s.fetchAll("g", 1)...)
	s.checkRedriveAll()
}

func redriveBeforeTrimmed(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("aabbc", "dfddf")
	s.trimAll(4)
	message := s.checkRedriveAll(1)
	equal(s, "the error names only retention", strings.Contains(message, "retention has") && !strings.Contains(message, "erasure"), true)
	s.fetchAll("g", 3, 4)
}

func redriveWithoutOrder(s *subject) {
	s.createWithOrdering(rheo.OrderingNone)
	s.playOutcomes("aa", "df")
	s.checkRedriveAll()
	s.reject("a bug", s.fetchAll("g", 1)...)
	s.createGroup("g", rheo.GroupConfig{MaxPerKey: 1})
	s.checkRedriveAll()
}

func overtakenHasTwoWaysOn(s *subject) {
	s.createWithOrdering(rheo.OrderingKey)
	s.playOutcomes("abab", "ddff")
	s.checkRedriveAll(1, 2)
	s.replay("g", rheo.Filter{Keys: []string{"a"}})
	s.ack(s.fetchAll("g", 1, 3)...)
	n, err := s.stream.Group("g").RedriveAll(rheo.AllowOutOfOrder(s.Context()), rheo.Filter{})
	s.noError(err)
	equal(s, "dead letters redriven", n, 1)
	s.ack(s.fetchAll("g", 2)...)
	s.checkDeadLetters("g")
}
