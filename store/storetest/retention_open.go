package storetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover trimming past pending events. A single waiting event must not block retention, so the store removes
// it from the log and keeps a retained ("kept") copy, which must behave like the original.

var openKeeper = ability{"Capabilities.KeepsOpen", func(s *subject) bool { return s.store.Capabilities().KeepsOpen }}

func openRetentionCases() []testCase {
	return addNeed(openKeeper, []testCase{
		{name: "retention passes an event that waits", run: retentionPassesWaiting},
		{name: "a backlog that waits stays in the log", run: backlogStaysInLog},
		{name: "a kept event that waits keeps the order of its key", isLarge: true, run: keptKeepsOrder},
		{name: "a kept event that waits lasts over a restart", needs: []ability{durable}, run: keptOutlastsRestart},
		{name: "a kept event that waits or is a dead letter is found, checked and replayed", run: keptIsFound},
		{name: "a kept event that waits is erased", run: keptIsErased},
		{name: "a kept event that waits is awaited, replayed and given up", run: keptIsRepaired},
		{name: "a second replay from a kept event that waits delivers each event once", run: keptIsReplayedOnce},
		{name: "a seek leaves a kept event that waits after the position", run: seekLeavesKept},
		{name: "a seek to any position leaves each later event that waits", run: seekAmongKept},
		{name: "a seek leaves each kept dead letter and event that waits", run: seekLeavesKeptLetter},
		{name: "a replay from each position delivers no earlier event that waits", run: replayAmongKept},
		{name: "a replay reaches a kept event that waits just before the log", run: replayOfLastKeptEvent},
		{name: "the copy of each event that waits goes when it is finished", isLarge: true, run: manyKeptGo},
		{name: "the copy of an event that waits goes also behind many dead letters", isLarge: true, run: copyBehindManyNeededGoes},
		{name: "a trim stops at a group that has moved back since its plan", run: trimMeetsSeek},
		{name: "a trim stops at a group that was created since its plan", run: trimMeetsNewGroup},
		{name: "a trim stops in each partition at the group that is slowest since its plan", run: trimStopsInEachPartition},
		{name: "a trim stops at an abandoned group that has returned since its plan", run: trimMeetsReturnedGroup},
		{name: "a trim removes nothing if the retention has changed since its plan", run: trimMeetsNewRetention},
	})
}

var keptBase = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func keptTime(sequence int64) time.Time { return keptBase.Add(time.Duration(sequence) * time.Second) }

// createKept creates a trimmed stream with MaxEvents 10, in which group "g" has the given number of waiting events as
// retained copies. They are events 3, 23, 43 and so on, all have the key "slow", and are blocked for an hour. All other
// events are finished.
func (s *subject) createKept(waiting int) {
	s.Helper()
	n := 20*waiting + 2
	s.appendAndHandle(n, func(sequence int64) bool { return sequence%20 == 3 })
	equal(s, "events removed", s.trimStream(), int64(n-10))
}

// appendAndHandle is like createKept, but appends n events, lets the caller choose which of them wait, and doesn't
// trim.
func (s *subject) appendAndHandle(n int, waits func(sequence int64) bool) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	events := make([]rheo.Event, n)
	for i := range events {
		sequence := int64(i + 1)
		events[i] = newEvent(idAt(0, sequence))
		events[i].Type = "placed"
		events[i].Timestamp = keptTime(sequence)
		if waits(sequence) {
			events[i].Key = "slow"
			events[i].Metadata = map[string]string{"tenant": "t-17"}
		}
	}
	for batch := range slices.Chunk(events, 2000) {
		s.appendTo(0, batch...)
	}
	for deliveries := s.fetchEvents("g", 2000); len(deliveries) > 0; deliveries = s.fetchEvents("g", 2000) {
		slow := slices.DeleteFunc(slices.Clone(deliveries), func(d *rheo.Delivery) bool { return d.Key == "" })
		if len(slow) > 0 {
			s.retry("has not paid", time.Hour, slow[0])
			s.release(slow[1:]...)
		}
		s.ack(slices.DeleteFunc(deliveries, func(d *rheo.Delivery) bool { return d.Key != "" })...)
	}
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 10})
}

// checkKept checks that group "g" has exactly the given pending events, and that a trim leaves as many retained copies.
func (s *subject) checkKept(sequences ...int64) {
	s.Helper()
	pending, err := rheo.Collect(s.stream.Group("g").Pending(s.Context()))
	s.noError(err)
	var got []int64
	for i := range pending {
		got = append(got, pending[i].Sequence)
		equal(s, "ID of a pending event", pending[i].ID, idAt(0, pending[i].Sequence))
	}
	equalList(s, "pending events", got, sequences)
	s.trimStream()
	s.checkCopies(len(sequences))
}

func (s *subject) checkCopies(want int) {
	s.Helper()
	info := s.streamInfo()
	read, err := s.tryRead(s.store, 0, 0, 100)
	s.noError(err)
	copies := slices.DeleteFunc(read, func(e rheo.Event) bool { return e.Sequence >= info.First[0] })
	equal(s, "copies that Read returns", len(copies), want)
	if hasInterface[store.KeptCounter](s.store) {
		equal(s, "copies that the stream counts", info.Kept, int64(want))
	}
}

func retentionPassesWaiting(s *subject) {
	s.appendAndHandle(70, func(sequence int64) bool { return sequence%20 == 3 && sequence < 60 })
	s.createGroup("late", rheo.GroupConfig{})
	s.ack(s.fetchEvents("late", 40)...)
	info := s.streamInfo()
	equal(s, "removable, overdue and held by", fmt.Sprint(info.Removable, info.Overdue, " ", info.HeldBy), "40 20 late")
	equal(s, "events removed that all groups have reached", s.trimStream(), 40)
	s.finishAll("late")
	equal(s, "events removed until the stream fits", s.trimStream(), 20)
	info = s.streamInfo()
	equal(s, "events and overdue", fmt.Sprint(info.Events, info.Overdue), "10 0")
	equal(s, "events that a query finds", len(s.queryIDs(rheo.Filter{Keys: []string{"slow"}}, rheo.QueryOptions{})), 0)
	s.checkKept(3, 23, 43)
	group := s.groupInfo("g")
	equal(s, "unfinished and missed", fmt.Sprint(group.Unfinished, group.Missed), "3 0")
	s.checkTime("oldest unfinished", group.OldestUnfinished, keptTime(3))

	s.clock.Advance(2 * time.Hour)
	d := s.fetchNext("g", 3)[0]
	equal(s, "delivery", fmt.Sprint(d.ID, " ", d.Key, " ", d.Metadata, d.Attempt, " ", d.LastError), "0-3 slow map[tenant:t-17] 2 has not paid")
	s.checkJSON(d.Payload, `{"id":"0-3"}`)
	s.ack(d)
	s.checkKept(23, 43)
	s.checkTime("oldest unfinished", s.groupInfo("g").OldestUnfinished, keptTime(23))
	equalList(s, "the other events", s.finishAll("g"), []string{"0-23", "0-43"})
	s.checkKept()
	s.checkFinished("g")
}

// Event 3 is an isolated waiting event, while from event 101 on, every fifth event is waiting.
func backlogStaysInLog(s *subject) {
	s.appendAndHandle(200, func(sequence int64) bool { return sequence == 3 || sequence > 100 && sequence%5 == 1 })
	equal(s, "events removed", s.trimStream(), 100)
	equal(s, "events removed again", s.trimStream(), 0)
	s.checkCopies(1)
	info := s.streamInfo()
	equal(s, "removable, overdue and held by", fmt.Sprint(info.Removable, info.Overdue, " ", info.HeldBy), "0 90 g")
	s.appendCycle(150, "ab")
	s.finishAll("g")
	equal(s, "events removed when nine in ten are finished", s.trimStream(), 240)
	s.checkCopies(21)
}

// With this many waiting events, a store may switch to a different structure. The restart clears any cached keys.
func keptKeepsOrder(s *subject) {
	s.createKept(100)
	if s.guarantees().Durable {
		s.reopenStore()
	}
	s.appendTo(0, rheo.Event{Key: "slow"}, rheo.Event{Key: "other"})
	s.ack(s.fetchAll("g", 2004)...)
	if hasInterface[rheo.Reorderer](s.store) {
		s.setOrdering("g", rheo.OrderingNone)
		s.setOrdering("g", rheo.OrderingKey)
	}
	s.fetchAll("g")
	s.clock.Advance(2 * time.Hour)
	s.checkKeyOrder(101)
	s.checkKept()
}

func keptOutlastsRestart(s *subject) {
	s.createKept(3)
	s.reopenStore()
	s.appendTo(0, rheo.Event{ID: "0-63", Key: "slow"})
	s.fetchAll("g")
	s.checkTime("oldest unfinished", s.groupInfo("g").OldestUnfinished, keptTime(3))
	s.clock.Advance(2 * time.Hour)
	equalList(s, "events", s.finishAll("g"), []string{"0-3", "0-23", "0-43", "0-63"})
}

func keptIsErased(s *subject) {
	s.createKept(4)
	erase := func(filter rheo.Filter) int64 {
		s.Helper()
		n, err := s.stream.Erase(s.Context(), filter)
		s.noError(err)
		return n
	}
	equal(s, "events erased by ID", erase(rheo.Filter{IDs: []string{"0-23"}}), 1)
	s.checkKept(3, 43, 63)
	s.clock.Advance(2 * time.Hour)
	s.ack(s.fetchNext("g", 3)...) // event 3's retained copy stays until the next trim
	equal(s, "events erased by their metadata", erase(where("metadata.tenant", "=", "t-17")), 3)
	read, err := s.tryRead(s.store, 0, 0, 1)
	s.noError(err)
	equalList(s, "first event that the store has", idsOf(read), []string{"0-73"})
	s.checkKept()
	s.fetchAll("g")
	s.checkFinished("g")
}

func keptIsRepaired(s *subject) {
	s.createKept(3)
	g := s.stream.Group("g")
	equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-3", "0-4"}}), 1)
	d := s.fetchNext("g", 3)[0]
	equal(s, "attempt", d.Attempt, 1)
	s.ack(d)
	s.noError(g.Wait(s.Context(), rheo.Event{ID: "0-3", Key: "slow"}))
	equal(s, "finished events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-3"}}), 0)
	s.checkWaits(forEvents(rheo.Event{ID: "0-23", Key: "slow"}), "0-23")
	n, err := g.GiveUpKey(s.Context(), "slow")
	s.noError(err)
	equal(s, "events given up", n, 2)
	s.trimStream()
	equal(s, "dead letter", s.checkDeadLetters("g", 23, 43)[1].ID, "0-43")
}

// Event 30 is a retained copy and the log starts at 31, so the second replay is one contiguous range that overlaps the
// first.
func keptIsReplayedOnce(s *subject) {
	s.appendAndHandle(40, func(sequence int64) bool { return sequence == 30 })
	s.trimAll(30)
	equal(s, "events replayed", s.replay("g", sequencesFrom(36)), 5)
	equal(s, "events replayed with the kept one", s.replay("g", sequencesFrom(30)), 11)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 11)
	s.ack(s.fetchAll("g", 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40)...)
	s.checkFinished("g")
}

func seekLeavesKept(s *subject) {
	s.createKept(5)
	s.seek("g", rheo.Beginning)
	s.checkKept(3, 23, 43, 63, 83)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 15)
	equal(s, "attempt", s.fetchNext("g", 3)[0].Attempt, 1)
	s.seek("g", "3")
	s.checkKept(23, 43, 63, 83)
	s.seek("g", rheo.PositionAt(keptTime(43)))
	s.checkKept(43, 63, 83)
	equalList(s, "first events", s.finishAll("g")[:4], []string{"0-43", "0-63", "0-83", "0-93"})
	equal(s, "missed events", s.groupInfo("g").Missed, 0)
	s.checkKept()
}

// There are more retained copies than one call of Trim examines.
func manyKeptGo(s *subject) {
	const waiting = store.KeptPerTrim + 50
	s.appendAndHandle(waiting+100, func(sequence int64) bool { return sequence <= waiting })
	s.trimAll(waiting + 90)
	s.seek("g", rheo.Beginning)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, waiting+10)
	equal(s, "events", len(s.finishAll("g")), waiting+10)
	if hasInterface[store.KeptCounter](s.store) {
		s.checkKept()
	}
}

// lateTrimmer calls meanwhile before each Trim reaches the store.
type lateTrimmer struct {
	rheo.Store
	meanwhile func()
}

func (l lateTrimmer) Unwrap() rheo.Store { return l.Store }

func (l lateTrimmer) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	l.meanwhile()
	return l.Store.Trim(ctx, r)
}

// trimLate is like trimStream, but calls meanwhile between planning the trim and applying it.
func (s *subject) trimLate(meanwhile func()) int64 {
	s.Helper()
	n, err := rheo.New(lateTrimmer{s.store, sync.OnceFunc(meanwhile)}, nil).Stream(s.stream.Name()).Trim(s.Context())
	s.noError(err)
	return n
}

func isThird(sequence int64) bool { return sequence == 3 }

func trimMeetsSeek(s *subject) {
	s.appendAndHandle(40, isThird)
	equal(s, "events removed", s.trimLate(func() { s.seek("g", "2") }), 2)
	equal(s, "events delivered", len(s.finishAll("g")), 38)
}

func trimMeetsNewGroup(s *subject) {
	s.appendAndHandle(40, isThird)
	equal(s, "events removed", s.trimLate(func() { s.createGroup("new", rheo.GroupConfig{}) }), 0)
	equal(s, "events delivered", len(s.finishAll("new")), 40)
}

func trimMeetsReturnedGroup(s *subject) {
	s.appendAndHandle(40, isThird)
	s.createGroup("idle", rheo.GroupConfig{})
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 10, AbandonedAfter: time.Hour})
	s.clock.Advance(2 * time.Hour)
	keepAlive := func() {
		s.noError(s.store.KeepAlive(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: "idle"}}))
	}
	equal(s, "events removed", s.trimLate(keepAlive), 0)
	s.clock.Advance(2 * time.Hour)
	equal(s, "events removed when it is abandoned again", s.trimStream(), 30)
}

func trimMeetsNewRetention(s *subject) {
	s.appendAndHandle(40, isThird)
	equal(s, "events removed", s.trimLate(func() { s.ensureConfig(rheo.StreamConfig{MaxEvents: 20}) }), 0)
	equal(s, "events removed by the next trim", s.trimStream(), 20)
}
