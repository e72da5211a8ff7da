package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// After an incident, an operator makes thousands of events due with one command. Those events count as due retries, so
// they share each fetch with new events. Only a replay takes priority.

// repairedEvents is how many events these cases repair, which is enough to stay above mostInOrder for several fetches.
const repairedEvents = 120

func redriveAtOnce(s *subject, group string, deliveries []*rheo.Delivery) {
	s.reject("a bug", deliveries...)
	n, err := s.stream.Group(group).RedriveAll(s.Context(), rheo.Filter{})
	s.noError(err)
	equal(s, "events redriven in group "+group, n, repairedEvents)
}

func redriveOneByOne(s *subject, group string, deliveries []*rheo.Delivery) {
	s.reject("a bug", deliveries...)
	for _, letter := range s.deadLetters(group) {
		equal(s, "events redriven in group "+group, s.redrive(group, letter), 1)
	}
}

func retryFailedNow(s *subject, group string, deliveries []*rheo.Delivery) {
	s.retry("a bug", time.Hour, deliveries...)
	equal(s, "events retried in group "+group, s.repair(group, store.RetryNow, nil), repairedEvents)
}

func retryDeferredNow(s *subject, group string, deliveries []*rheo.Delivery) {
	s.holdBack(deliveries...)
	equal(s, "events retried in group "+group, s.repair(group, store.RetryNow, nil), repairedEvents)
}

// appendWithKeys appends repairedEvents events that cycle through the given number of keys, or have no key if it is 0.
func (s *subject) appendWithKeys(keys int) {
	s.Helper()
	events := make([]rheo.Event, repairedEvents)
	for i := range events {
		if keys > 0 {
			events[i].Key = fmt.Sprint("key ", i%keys)
		}
	}
	s.appendTo(0, events...)
}

// repairedLeaveAShare returns a case in which repair settles a group's deliveries and then makes their events due
// again.
func repairedLeaveAShare(keys int, repair func(s *subject, group string, deliveries []*rheo.Delivery)) func(*subject) {
	return func(s *subject) {
		s.createStream(1, "none")
		s.createGroup("key", rheo.GroupConfig{Ordering: rheo.OrderingKey})
		s.createGroup("limit", rheo.GroupConfig{MaxPerKey: 2})
		groups := []string{"none", "key", "limit"}
		s.appendWithKeys(keys)
		for _, group := range groups {
			repair(s, group, s.fetchEvents(group, repairedEvents))
			s.checkRepairedAreDue(group)
		}
		s.fillPartition(0, 15)
		for _, group := range groups {
			for range 3 {
				s.checkShares(group, 5, 5)
			}
			s.checkShares(group, 10, 0) // no new events are left, so nothing is reserved for them
			equal(s, "remaining events of group "+group, len(s.finishAll(group)), repairedEvents-25)
		}
	}
}

// checkRepairedAreDue checks that the repaired events report no delay.
func (s *subject) checkRepairedAreDue(group string) {
	s.Helper()
	pending := s.pendingEvents(group)
	equal(s, "pending events of group "+group, len(pending), repairedEvents)
	hasDelay := slices.ContainsFunc(pending, func(e rheo.PendingEvent) bool { return !e.Until.IsZero() })
	equal(s, "an event of group "+group+" has a due time", hasDelay, false)
	if info := s.groupInfo(group); !info.Estimated {
		equal(s, "events of group "+group+" that wait for a time", info.WaitingForTime, 0)
	}
}

// checkShares fetches and acknowledges one batch, which must have the given numbers of repaired and new events.
func (s *subject) checkShares(group string, wantRepaired, wantNew int) {
	s.Helper()
	deliveries := s.fetchOnce(group, store.FetchRequest{Max: wantRepaired + wantNew})
	var gotRepaired, gotNew int
	for _, d := range deliveries {
		if d.Sequence <= repairedEvents {
			gotRepaired++
		} else {
			gotNew++
		}
	}
	if gotRepaired != wantRepaired || gotNew != wantNew {
		s.Fatalf("group %s: a fetch has returned %d repaired events and %d new ones, want %d and %d",
			group, gotRepaired, gotNew, wantRepaired, wantNew)
	}
	s.ack(deliveries...)
}

// The new events have the same keys as the redriven ones, so none of them may use its share of a fetch.
func redrivenKeepTheirOrder(s *subject) {
	const keys = 4
	s.createStream(1)
	s.createGroup("key", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.createGroup("partition", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	groups := []string{"key", "partition"}
	s.appendWithKeys(keys)
	for _, group := range groups {
		redriveAtOnce(s, group, s.fetchEvents(group, repairedEvents))
	}
	s.appendWithKeys(keys)
	for _, group := range groups {
		latest := make(map[string]int64) // by key, or under the empty key for the whole partition
		for handled := 0; handled < 2*repairedEvents; {
			deliveries := s.fetchOnce(group, store.FetchRequest{Max: 30})
			if len(deliveries) == 0 {
				s.Fatalf("group %s: nothing is due after %d events", group, handled)
			}
			for _, d := range deliveries {
				key := d.Key
				if group == "partition" {
					key = ""
				}
				if d.Sequence <= latest[key] {
					s.Fatalf("group %s: event %d comes after event %d", group, d.Sequence, latest[key])
				}
				latest[key] = d.Sequence
				equal(s, "attempt", d.Attempt, 1)
			}
			if group == "partition" {
				equal(s, "events that are ready behind a batch in flight", s.groupInfo(group).Ready, 0)
			}
			s.ack(deliveries...)
			handled += len(deliveries)
		}
	}
}

func replayKeepsItsPriority(s *subject) {
	s.createStream(1, "g")
	s.appendWithKeys(1)
	redriveAtOnce(s, "g", s.fetchEvents("g", repairedEvents))
	s.checkShares("g", 10, 0)
	equal(s, "events replayed", s.replay("g", rheo.Filter{Keys: []string{"key 0"}}), repairedEvents)
	s.fillPartition(0, 30)
	for range repairedEvents / 30 {
		s.checkShares("g", 30, 0)
	}
	s.checkShares("g", 0, 30)
}

// An autoscaler must see a large redrive as work for more processes, unless it waits for one key.
func redrivenAreClaimable(s *subject) {
	s.createStream(1, "none")
	s.createGroup("key", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendWithKeys(1)
	for group, want := range map[string]int64{"none": repairedEvents - 10, "key": 0} {
		redriveAtOnce(s, group, s.fetchEvents(group, repairedEvents))
		s.fetchOnce(group, store.FetchRequest{Max: 10})
		info := s.groupInfo(group)
		equal(s, "claimable events of group "+group, info.Claimable, want)
		equal(s, "events of group "+group+" that wait for a time", info.WaitingForTime, 0)
	}
}
