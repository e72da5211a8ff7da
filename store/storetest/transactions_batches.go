package storetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// One call in a transaction can cover several partitions, and the store may have to refuse only some of its events.
// Each event must get the result that it would get alone, and a refusal must leave no trace.

func transactionBatchCases() []testCase {
	return addNeed(transactions, []testCase{
		{name: "a transaction leaves the events of a batch that others have taken over", run: txBatchPartlyTaken},
		{name: "a transaction refuses the events of a batch that another has acknowledged", run: txBatchPartlyAcknowledged},
		{name: "a batch that fails comes again without what a transaction has acknowledged", run: failedBatchAfterTx},
		{name: "a transaction waits for the earlier event in each partition of a batch", run: txBatchWaitsInEachPartition},
		{name: "a replay reopens what a transaction has acknowledged in each partition", run: replayAfterTxBatch},
		{name: "committed events keep their order in each partition", run: committedToSeveralPartitions},
	})
}

// fetchFromEach appends n events with one key to each of two partitions, and returns their deliveries in the order of
// their partitions and sequences.
func (s *subject) fetchFromEach(n int) []*rheo.Delivery {
	s.Helper()
	var events []rheo.Event
	for partition := range 2 {
		for range n {
			s.filled[partition]++
			events = append(events, rheo.Event{ID: idAt(partition, s.filled[partition]), Partition: partition, Key: fmt.Sprint("key ", partition)})
		}
	}
	s.appendDirectly(events...)
	deliveries := s.fetchEvents("g", len(events))
	slices.SortStableFunc(deliveries, func(a, b *rheo.Delivery) int { return a.Partition - b.Partition })
	equalList(s, "events fetched", deliveredIDs(deliveries), idsOf(events))
	return deliveries
}

// subsetOfBatch returns the deliveries whose indexes are set in bits.
func subsetOfBatch(batch []*rheo.Delivery, bits int) (subset []*rheo.Delivery) {
	for i, d := range batch {
		if bits>>i&1 == 1 {
			subset = append(subset, d)
		}
	}
	return subset
}

// commitBatch acknowledges a batch in a transaction and commits. The store must refuse exactly the stale leases.
func (s *subject) commitBatch(batch, stale []*rheo.Delivery) {
	s.Helper()
	if len(batch) == 0 {
		return
	}
	tx := s.beginTx()
	for i, err := range s.settleTx(tx, store.Acknowledge, batch...) {
		what := fmt.Sprintf("event %s of %v, where the leases of %v are stale", batch[i].ID, deliveredIDs(batch), deliveredIDs(stale))
		if slices.Contains(stale, batch[i]) {
			s.checkError(what, err, rheo.ErrStaleLease)
		} else if err != nil {
			s.Fatalf("%s: %v", what, err)
		}
	}
	s.noError(tx.Commit())
}

// finishBatch does what a consumer does after the handlers that have called AckTx return.
func (s *subject) finishBatch(batch []*rheo.Delivery) {
	s.Helper()
	finisher, ok := s.store.(store.TxFinisher)
	if !ok {
		return
	}
	leases := make([]store.Lease, len(batch))
	for i, d := range batch {
		leases[i] = d.Lease
	}
	s.noError(finisher.FinishTx(s.Context(), s.stream.Name(), "g", leases))
}

// The new holders of the lost events have not handled them yet, so the commit must not finish those events.
func txBatchPartlyTaken(s *subject) {
	s.createStream(2, "g")
	for bits := range 1 << 4 {
		batch := s.fetchFromEach(2)
		lost := subsetOfBatch(batch, bits)
		s.release(lost...)
		taken := s.fetchEvents("g", len(lost))
		s.commitBatch(batch, lost)
		s.finishBatch(batch)
		equal(s, fmt.Sprint("unfinished events after losing ", deliveredIDs(lost)), s.groupInfo("g").Unfinished, int64(len(lost)))
		s.ack(taken...)
	}
	s.checkFinished("g")
}

// Nothing calls FinishTx between the two transactions.
func txBatchPartlyAcknowledged(s *subject) {
	s.createStream(2, "g")
	for bits := range 1 << 4 {
		batch := s.fetchFromEach(2)
		acknowledged := subsetOfBatch(batch, bits)
		s.commitBatch(acknowledged, nil)
		s.commitBatch(batch, acknowledged)
		s.checkFinished("g")
		s.finishBatch(batch)
	}
}

// The handler commits some of its events, and then fails as a whole.
func failedBatchAfterTx(s *subject) {
	s.createStream(2, "g")
	for bits := range 1 << 4 {
		batch := s.fetchFromEach(2)
		s.commitBatch(subsetOfBatch(batch, bits), nil)
		s.settle("g", settlementsOf(store.Settlement{Outcome: store.Retry, InTx: true}, batch...)...)
		equalList(s, "events that come again", sortIDs(s.finishAll("g")), sortIDs(deliveredIDs(subsetOfBatch(batch, ^bits))))
	}
	s.checkFinished("g")
}

// Both partitions have the same sequences, so a store that confuses them finds the wrong event finished.
func txBatchWaitsInEachPartition(s *subject) {
	s.createStream(2)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	states := []string{"open", "acknowledged", "acknowledged in another transaction", "acknowledged in this transaction"}
	for _, first := range states {
		for _, second := range states {
			s.checkTxBatchAfter(first, second)
		}
	}
	s.checkFinished("g")

	// The call includes the first event, but its lease is lost.
	d := s.fetchFromEach(3)
	s.release(d[0])
	results := s.settleAndRollBack(s.beginTx(),
		store.Settlement{Lease: d[0].Lease, Outcome: store.Acknowledge}, following(d[0], d[1], store.Acknowledge), following(d[1], d[2], store.Acknowledge))
	s.checkError("a lost lease", results[0], rheo.ErrStaleLease)
	s.checkError("the event after a lost lease", results[1], rheo.ErrStaleLease)
	s.checkError("the event after a refused one", results[2], rheo.ErrStaleLease)
}

// settleAndRollBack returns the results that the settlements get in the transaction.
func (s *subject) settleAndRollBack(tx Transaction, settlements ...store.Settlement) []error {
	s.Helper()
	bound, err := tx.Tx.Bind(s.store)
	s.noError(err)
	results, err := bound.Settle(s.Context(), store.SettleRequest{Stream: s.stream.Name(), Group: "g", Settlements: settlements})
	s.noError(err)
	equal(s, "number of results", len(results), len(settlements))
	s.noError(tx.Rollback())
	return results
}

// checkTxBatchAfter fetches three events from each partition, and brings the first into that partition's state. It then
// acknowledges the others in one call.
func (s *subject) checkTxBatchAfter(states ...string) {
	s.Helper()
	batch := s.fetchFromEach(3)
	var settlements []store.Settlement
	var open, uncommitted []*rheo.Delivery
	for partition, state := range states {
		d := batch[3*partition:]
		switch state {
		case "open":
			open = append(open, d[0])
		case "acknowledged":
			s.ack(d[0])
		case "acknowledged in this transaction":
			uncommitted = append(uncommitted, d[0])
			open = append(open, d[0])
		default:
			s.commitBatch(d[:1], nil)
		}
		settlements = append(settlements, following(d[0], d[1], store.Acknowledge), following(d[1], d[2], store.Acknowledge))
		open = append(open, d[1], d[2])
	}
	tx := s.beginTx()
	for _, d := range uncommitted {
		s.noError(s.settleTx(tx, store.Acknowledge, d)[0])
	}
	for i, result := range s.settleAndRollBack(tx, settlements...) {
		partition := settlements[i].Lease.Partition
		what := fmt.Sprintf("an event in partition %d, where the first events are %s", partition, strings.Join(states, " and "))
		if states[partition] == "open" {
			s.checkEarly(what, result)
		} else if result != nil {
			s.Fatalf("%s: %v", what, result)
		}
	}
	s.finishBatch(batch)
	s.ack(open...)
}

// The process dies after its commit, so it never calls FinishTx.
func replayAfterTxBatch(s *subject) {
	s.createStream(2, "g")
	batch := s.fetchFromEach(2)
	for _, reopen := range []func(){func() { s.replay("g", sequencesFrom(1)) }, func() { s.seek("g", rheo.Beginning) }} {
		s.commitBatch(batch, nil)
		reopen()
		batch = s.fetchEvents("g", 4)
		equal(s, "events that come again", len(batch), 4)
		equal(s, "unfinished events", s.groupInfo("g").Unfinished, 4)
	}
	s.commitBatch(batch, nil)
	s.checkFinished("g")
}

// appendDirectlyTx is like appendDirectly, but in a transaction.
func (s *subject) appendDirectlyTx(tx Transaction, events ...rheo.Event) {
	s.Helper()
	bound, err := tx.Tx.Bind(s.store)
	s.noError(err)
	_, _, err = s.tryAppend(bound, nil, events...)
	s.noError(err)
}

// In each round, the first call after the commit is another process's append to a single partition.
func committedToSeveralPartitions(s *subject) {
	for last := range 3 {
		s.stream = s.client.Stream(fmt.Sprint("stream ", last))
		s.createStream(3)
		other := s.store
		if s.config.Join != nil {
			other = s.joinStore()
		}
		tx := s.beginTx()
		s.appendDirectlyTx(tx, slices.Concat(eventsIn(1, "a"), eventsIn(0, "b", "c"), eventsIn(2, "d"), eventsIn(1, "e"))...)
		s.noError(tx.Commit())
		_, _, err := s.tryAppend(other, nil, eventsIn(last, "last")...)
		s.noError(err)
		want := [][]string{{"b", "c"}, {"a", "e"}, {"d"}}
		want[last] = append(want[last], "last")
		for partition := range want {
			equalList(s, fmt.Sprint("partition ", partition), idsOf(s.readPartition(partition)), want[partition])
		}
	}
}
