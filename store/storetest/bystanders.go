package storetest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Sequences repeat in every partition, group and stream, and one fetch may use the same token in all its partitions. A
// store that leaves one of them out of a lookup therefore changes somebody else's events. Most cases here give two streams,
// with two groups and two partitions each, the same events in the same states:
//
//	1 and 5  dead letters
//	2 and 6  waiting for a retry
//	3 and 7  leased
//	4 and 8  finished
//	9        new
//
// Events 1 to 4 have been trimmed. A case then makes a call for partition 1 of group "g" in the first stream, and checks
// what has become of all the events.
func bystanderCases() []testCase {
	cases := []testCase{
		{name: "a redrive ignores the dead letters of other groups and partitions", run: redriveIgnoresOthers},
		{name: "an old lease lends its outcome to no new lease of the event", run: oldLeaseBesideNew},
	}
	for _, call := range bystanderCalls() {
		cases = append(cases, testCase{name: call.name + " changes only its own events", needs: call.needs, run: call.check})
	}
	return cases
}

func commitAmongBystanders(s *subject) {
	call := bystanderCall{
		run: func(s *subject, held []*rheo.Delivery) {
			tx := s.beginTx()
			s.noError(errors.Join(s.settleTx(tx, store.Acknowledge, held...)...))
			s.noError(tx.Commit())
			if finisher, ok := s.store.(store.TxFinisher); ok {
				s.noError(finisher.FinishTx(s.Context(), s.stream.Name(), "g", []store.Lease{held[0].Lease, held[1].Lease}))
			}
		},
		want: "log [5 6 7 8 9], leased [], dead [1 5], delivered [1 2 5 6 9]",
	}
	call.check(s)
}

type bystanderCall struct {
	name  string
	needs []ability
	// run makes the call. It receives the leases of events 3 and 7.
	run func(s *subject, held []*rheo.Delivery)
	// want is the fate of the events that the call applies to; see finishBystanders.
	want                           string
	inBothGroups, inBothPartitions bool
}

const undisturbed = "log [5 6 7 8 9], leased [3 7], dead [1 5], delivered [1 2 5 6 9]"

func bystanderCalls() []bystanderCall {
	repair := func(action store.RepairAction, from int64) func(*subject, []*rheo.Delivery) {
		return func(s *subject, _ []*rheo.Delivery) {
			s.repair("g", action, map[int][]store.Range{1: {{From: from, To: 8}}})
		}
	}
	return []bystanderCall{{
		name: "an acknowledgement",
		run:  func(s *subject, held []*rheo.Delivery) { s.ack(held...) },
		want: "log [5 6 7 8 9], leased [], dead [1 5], delivered [1 2 5 6 9]",
	}, {
		name: "a rejection",
		run:  func(s *subject, held []*rheo.Delivery) { s.reject("broken", held...) },
		want: "log [5 6 7 8 9], leased [], dead [1 3 5 7], delivered [1 2 3 5 6 7 9]",
	}, {
		name: "a takeover",
		run: func(s *subject, _ []*rheo.Delivery) {
			s.expireLeases()
			for range 3 { // events 3, 7 and 9
				s.ack(s.fetchOnce("g", store.FetchRequest{Partitions: []int{1}})...)
			}
		},
		want: "log [5 6 7 8 9], leased [], dead [1 5], delivered [1 2 5 6]",
	}, {
		name: "a replay",
		run:  repair(store.Replay, 5),
		want: "log [5 6 7 8 9], leased [3], dead [1], delivered [1 2 5 6 7 8 9]",
	}, {
		name: "a redrive",
		run:  repair(store.Redrive, 1),
		want: "log [5 6 7 8 9], leased [3 7], dead [], delivered [1 2 5 6 9]",
	}, {
		name: "a discard",
		run:  repair(store.Discard, 1),
		want: "log [5 6 7 8 9], leased [3 7], dead [], delivered [2 6 9]",
	}, {
		name: "giving up",
		run:  repair(store.GiveUp, 1),
		want: "log [5 6 7 8 9], leased [3 7], dead [1 2 5 6], delivered [1 2 5 6 9]",
	}, {
		name:  "giving up expired leases",
		needs: []ability{stopper},
		run: func(s *subject, held []*rheo.Delivery) {
			s.expireLeases()
			s.giveUpInFlight(held...)
		},
		want: "log [5 6 7 8 9], leased [], dead [1 3 5 7], delivered [1 2 3 5 6 7 9]",
	}, {
		name: "a seek",
		run: func(s *subject, _ []*rheo.Delivery) {
			s.noError(s.store.Seek(s.Context(), s.stream.Name(), "g", []int64{4, 4}))
		},
		want:             "log [5 6 7 8 9], leased [], dead [1], delivered [1 5 6 7 8 9]",
		inBothPartitions: true,
	}, {
		name: "an erasure",
		run: func(s *subject, _ []*rheo.Delivery) {
			r := store.EraseRequest{Stream: s.stream.Name(), Ranges: map[int][]store.Range{1: {{From: 1, To: 7}}}}
			_, err := s.store.Erase(s.Context(), r)
			s.noError(err)
		},
		want:         "log [8 9], leased [], dead [], delivered [9]",
		inBothGroups: true,
	}, {
		name: "a trim",
		run: func(s *subject, _ []*rheo.Delivery) {
			s.expireLeases()
			for _, group := range []string{"g", "h"} { // so that the partition's retained copies go, too
				all := map[int][]store.Range{1: {{From: 1, To: 8}}}
				s.repair(group, store.RetryNow, all)
				s.repair(group, store.Discard, all)
				for range 5 { // events 2, 3, 6, 7 and 9
					s.ack(s.fetchOnce(group, store.FetchRequest{Partitions: []int{1}})...)
				}
			}
			s.trimAll(4, 8)
		},
		want:         "log [9], leased [], dead [], delivered []",
		inBothGroups: true,
	}}
}

// groupPartition names a group's share of one partition.
type groupPartition struct {
	group     string
	partition int
}

func (c bystanderCall) check(s *subject) {
	other := s.siblingStream("other")
	held := s.createBystanders()
	otherHeld := other.createBystanders()
	c.run(s, held[groupPartition{"g", 1}])
	equalList(s, "first sequences of the other stream", other.streamInfo().First, []int64{5, 5})

	// The leases come first, because the clock must advance for the rest.
	leased := s.ackRemaining(held)
	otherLeased := other.ackRemaining(otherHeld)
	s.clock.Advance(2 * time.Hour)
	for place, got := range s.finishBystanders(leased) {
		want := undisturbed
		if (place.group == "g" || c.inBothGroups) && (place.partition == 1 || c.inBothPartitions) {
			want = c.want
		}
		equal(s, fmt.Sprintf("events of %+v", place), got, want)
	}
	for place, got := range other.finishBystanders(otherLeased) {
		equal(s, fmt.Sprintf("events of %+v in the other stream", place), got, undisturbed)
	}
}

// createBystanders creates the stream with events in every state, and returns the leases.
func (s *subject) createBystanders() map[groupPartition][]*rheo.Delivery {
	s.Helper()
	appendRange := func(from, to int64) {
		var events []rheo.Event
		for partition := range 2 {
			for sequence := from; sequence <= to; sequence++ {
				events = append(events, eventsIn(partition, s.stream.Name()+idAt(partition, sequence))...)
			}
		}
		s.appendDirectly(events...)
	}
	s.createStream(2, "g", "h")
	appendRange(1, 8)
	held := make(map[groupPartition][]*rheo.Delivery)
	for _, group := range []string{"g", "h"} {
		var settlements []store.Settlement
		for _, d := range s.fetchEvents(group, 16) {
			switch d.Sequence {
			case 1, 5:
				settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: store.Reject})
			case 2, 6:
				settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour})
			case 4, 8:
				settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
			default:
				place := groupPartition{group, d.Partition}
				held[place] = append(held[place], d)
			}
		}
		s.noError(errors.Join(s.settle(group, settlements...)...))
	}
	s.trimAll(4, 4)
	appendRange(9, 9)
	return held
}

// ackRemaining acknowledges the leases that are still valid, and returns their sequences.
func (s *subject) ackRemaining(held map[groupPartition][]*rheo.Delivery) map[groupPartition][]int64 {
	s.Helper()
	leased := make(map[groupPartition][]int64)
	for place, deliveries := range held {
		leased[place] = nil
		for i, err := range s.settle(place.group, settlementsAs(store.Acknowledge, deliveries...)...) {
			if !errors.Is(err, rheo.ErrStaleLease) {
				s.noError(err)
				leased[place] = append(leased[place], deliveries[i].Sequence)
			}
		}
	}
	return leased
}

// finishBystanders redrives the dead letters, and finishes all events. For each group and partition, it describes which
// events were in the log, leased and dead before, and which were then delivered.
func (s *subject) finishBystanders(leased map[groupPartition][]int64) map[groupPartition]string {
	s.Helper()
	sequenceOf := func(e *rheo.Event) int64 {
		s.Helper()
		equal(s, "ID of an event", e.ID, s.stream.Name()+idAt(e.Partition, e.Sequence))
		return e.Sequence
	}
	events, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, nil))
	s.noError(err)
	var log [2][]int64
	for i := range events {
		log[events[i].Partition] = append(log[events[i].Partition], sequenceOf(&events[i]))
	}
	fates := make(map[groupPartition]string)
	for _, group := range []string{"g", "h"} {
		var dead, delivered [2][]int64
		letters := s.deadLetters(group)
		for i := range letters {
			dead[letters[i].Partition] = append(dead[letters[i].Partition], sequenceOf(&letters[i].Event))
		}
		s.repair(group, store.Redrive, nil)
		for _, d := range s.fetchEvents(group, 100) {
			delivered[d.Partition] = append(delivered[d.Partition], sequenceOf(&d.Event))
		}
		for p := range log {
			place := groupPartition{group, p}
			slices.Sort(delivered[p])
			fates[place] = fmt.Sprintf("log %v, leased %v, dead %v, delivered %v", log[p], leased[place], dead[p], delivered[p])
		}
	}
	return fates
}

func redriveIgnoresOthers(s *subject) {
	s.createStream(2, "g", "other")
	d := s.fetchTwoOfEach()
	s.reject("broken", s.fetchEvents("other", 4)...)
	s.reject("broken", d["0-1"], d["1-2"])
	s.ack(d["0-2"], d["1-1"])
	equal(s, "events redriven", s.repair("g", store.Redrive, nil), 2)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-1", "1-2"})
}

// One request has both leases of each event: the old one comes first for event 1, and last for event 2.
func oldLeaseBesideNew(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	old := settlementsAs(store.Reject, s.fetchNext("g", 1, 2)...)
	s.expireLeases()
	valid := settlementsAs(store.Acknowledge, s.fetchNext("g", 1, 2)...)
	results := s.settle("g", old[0], valid[0], valid[1], old[1])
	s.checkError("the old lease of event 1", results[0], rheo.ErrStaleLease)
	s.checkError("the old lease of event 2", results[3], rheo.ErrStaleLease)
	s.noError(errors.Join(results[1], results[2]))
	s.checkFinished("g")
}
