package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// firstEventState is what has become of a key's first event by the time that a request settles the key's second.
type firstEventState string

const (
	firstInFlight  firstEventState = "in flight"
	firstFinished  firstEventState = "finished"
	firstLeaseLost firstEventState = "in the request with a lost lease"
	firstInRequest firstEventState = "in the request"
)

// settlementsOfTwoKeys settles events with the keys a, b, a, b, for every pair of states of the first two. A store that
// checks consecutive events together must still give each the result that its own key calls for.
func settlementsOfTwoKeys(s *subject, outcome store.Outcome) {
	states := []firstEventState{firstInFlight, firstFinished, firstLeaseLost, firstInRequest}
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	var events []rheo.Event
	for pair := range len(states) * len(states) {
		a, b := rheo.Event{Key: fmt.Sprint("a", pair)}, rheo.Event{Key: fmt.Sprint("b", pair)}
		events = append(events, a, b, a, b)
	}
	s.appendTo(0, events...)
	deliveries := s.fetchEvents("g", len(events))
	equal(s, "events fetched", len(deliveries), len(events))
	for _, a := range states {
		for _, b := range states {
			s.settleTwoKeys(store.Settlement{Outcome: outcome}, [2]firstEventState{a, b}, deliveries[:4])
			deliveries = deliveries[4:]
		}
	}
}

func (s *subject) settleTwoKeys(how store.Settlement, states [2]firstEventState, d []*rheo.Delivery) {
	s.Helper()
	var request []store.Settlement
	for key, state := range states {
		if state == firstFinished {
			s.ack(d[key])
		}
		if state == firstLeaseLost {
			s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour}, d[key:key+1])
		}
		if state == firstLeaseLost || state == firstInRequest {
			request = append(request, settlementsOf(how, d[key])...)
		}
	}
	seconds := settlementsOf(how, d[2:]...)
	for key := range seconds {
		seconds[key].After = d[key].Sequence
	}
	results := s.settle("g", append(request, seconds...)...)[len(request):]
	finishes := how.Outcome == store.Acknowledge || how.Outcome == store.Reject
	for key, state := range states {
		what := fmt.Sprintf("the second event of key %d, whose first events are %q", key, states)
		if state == firstFinished || state == firstInRequest && finishes {
			equal(s, what, results[key], nil)
		} else {
			s.checkEarly(what, results[key])
		}
	}
}

// fetchTwoOfEach appends two events to both partitions, and returns their leases by ID.
func (s *subject) fetchTwoOfEach() map[string]*rheo.Delivery {
	s.Helper()
	s.fillPartition(0, 2)
	s.fillPartition(1, 2)
	byID := make(map[string]*rheo.Delivery)
	for _, d := range s.fetchEvents("g", 4) {
		byID[d.ID] = d
	}
	equal(s, "events fetched", len(byID), 4)
	return byID
}

func settlementIgnoresOthers(s *subject) {
	s.createStream(2, "g", "leases", "retries")
	d := s.fetchTwoOfEach()
	s.fetchEvents("leases", 4)
	s.retry("failed", time.Hour, s.fetchEvents("retries", 4)...)
	s.ack(d["1-1"])
	s.retry("failed", time.Hour, d["0-1"])
	results := s.settle("g", following(d["0-1"], d["0-2"], store.Acknowledge), following(d["1-1"], d["1-2"], store.Acknowledge))
	s.checkEarly("the event after the retry", results[0])
	s.noError(results[1])
}
