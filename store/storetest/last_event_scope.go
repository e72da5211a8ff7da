package storetest

import (
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover what counts as finishing the event that [store.Settlement].After names. Only its own group and
// partition matter, and only a settlement that takes effect and ends the event.
func earlierEventCases() []testCase {
	return []testCase{
		{name: "an event that the same request returns is still open", run: returnedEventIsOpen},
		{name: "a settlement does not wait for another group or partition", run: settlementIgnoresOthers},
	}
}

func returnedEventIsOpen(s *subject) {
	s.createStream(1, "g")
	for _, first := range []store.Settlement{
		{Outcome: store.Retry, Delay: time.Hour},
		{Outcome: store.Release, Delay: time.Hour},
		{Outcome: store.Release, Delay: time.Hour, Continues: true, Reason: "step 1"},
	} {
		s.fillPartition(0, 2)
		d := s.fetchEvents("g", 2)
		first.Lease = d[0].Lease
		results := s.settle("g", first, following(d[0], d[1], store.Acknowledge))
		s.noError(results[0])
		s.checkEarly(fmt.Sprintf("the event after %+v", first), results[1])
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

func givenUpEventIsOpen(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	d := s.fetchNext("g", 1, 2)
	s.giveUpInFlight(d[0])
	results := s.settle("g", store.Settlement{Lease: d[0].Lease, Outcome: store.Acknowledge}, following(d[0], d[1], store.Acknowledge))
	s.checkGivenUp("the acknowledgement of the first event", results[0])
	s.checkEarly("the event after it", results[1])
}

func transactionWaitsInEachPartition(s *subject) {
	s.createStream(2, "g")
	d := s.fetchTwoOfEach()
	tx := s.beginTx()
	s.noError(errors.Join(s.settleTx(tx, store.Acknowledge, d["0-1"])...))
	bound, err := tx.Tx.Bind(s.store)
	s.noError(err)
	results, err := bound.Settle(s.Context(), store.SettleRequest{Stream: s.stream.Name(), Group: "g", Settlements: []store.Settlement{
		following(d["0-1"], d["0-2"], store.Acknowledge), following(d["1-1"], d["1-2"], store.Acknowledge),
	}})
	s.noError(err)
	s.noError(results[0])
	s.checkEarly("the second event of the other partition", results[1])
}
