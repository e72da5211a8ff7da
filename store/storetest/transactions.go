package storetest

import (
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An append or acknowledgement in the user's transaction takes effect if and only if that transaction commits.

func transactionCases() []testCase {
	return addNeed(transactions, []testCase{
		{name: "events are in the log if the transaction commits", run: appendInTransaction},
		{name: "events of a transaction keep their order, and duplicates are dropped", run: batchInTransaction},
		{name: "events of a transaction are in the index by key", run: indexInTransaction},
		{name: "an append comes after the transactions that have committed", run: appendAfterCommit},
		{name: "a committed event keeps its ID", run: idAfterCommit},
		{name: "a backlog of transactions comes in order", run: backlogInOrder},
		{name: "an open transaction delays nobody", run: openTransaction},
		{name: "an acknowledgement counts if the transaction commits", run: ackInTransaction},
		{name: "a lost lease is refused in a transaction", run: lostLeaseInTransaction},
		{name: "AckTx acknowledges the events of a receiver", run: ackTxOfReceiver},
		{name: "the events of a key are acknowledged one transaction after the other", run: transactionsFollowEachOther},
		{name: "a transaction cannot acknowledge an event while the one before it is open", run: transactionWaitsForEarlier},
		{name: "a transaction cannot acknowledge an event before its caller has settled the one before it", run: transactionWaitsForCaller},
		{name: "a transaction does not commit ahead of an ordinary acknowledgement", run: transactionFollowsOrdinaryHandler},
		{name: "one transaction can acknowledge an event and append another", run: ackAndAppendInTransaction},
		{name: "a refused append does not spoil the transaction", run: refusedInTransaction},
		{name: "a transaction works only with its own kind of store", run: transactionOfAnotherStore},
		{name: "no event of a transaction is dropped without an error or a warning", run: warnOfDroppedInTx},
	})
}

// beginTx starts a transaction, and rolls it back if it is still open when the case ends.
func (s *subject) beginTx() Transaction {
	s.Helper()
	tx := s.config.BeginTx(s.T, s.store)
	s.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func (s *subject) appendTx(tx Transaction, ids ...string) {
	s.Helper()
	s.noError(s.stream.AppendTx(s.Context(), tx.Tx, newEvents(ids...)...))
}

func (s *subject) settleTx(tx Transaction, outcome store.Outcome, deliveries ...*rheo.Delivery) []error {
	s.Helper()
	results, err := s.trySettleTx(tx, outcome, deliveries...)
	s.noError(err)
	equal(s, "number of results", len(results), len(deliveries))
	return results
}

func (s *subject) trySettleTx(tx Transaction, outcome store.Outcome, deliveries ...*rheo.Delivery) ([]error, error) {
	s.Helper()
	bound, err := tx.Tx.Bind(s.store)
	s.noError(err)
	return bound.Settle(s.Context(), store.SettleRequest{
		Stream: s.stream.Name(), Group: "g", Settlements: settlementsAs(outcome, deliveries...),
	})
}

func appendInTransaction(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	rolledBack := s.beginTx()
	s.appendTx(rolledBack, "rolled back")
	equal(s, "events before the rollback", len(s.readPartition(0)), 1)
	s.noError(rolledBack.Rollback())
	equal(s, "events after the rollback", len(s.readPartition(0)), 1)

	committed := s.beginTx()
	s.appendTx(committed, "a", "b")
	equal(s, "events before the commit", len(s.readPartition(0)), 1)
	equal(s, "last sequence before the commit", s.streamInfo().Last[0], 1)
	s.noError(committed.Commit())
	equal(s, "last sequence after the commit", s.streamInfo().Last[0], 3)
	s.appendEvents(newEvent("c"))
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"0-1", "a", "b", "c"})
	equalList(s, "events of the group", s.finishAll("g"), []string{"0-1", "a", "b", "c"})
}

// Every kind of read must see the events of a transaction that has just committed, even if it is the first call since
// the commit.
func batchInTransaction(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	round := 0
	commitThree := func() (last int64) {
		s.Helper()
		round++
		tx := s.beginTx()
		s.appendTx(tx, "0-1", fmt.Sprint("c", round), fmt.Sprint("a", round), fmt.Sprint("c", round))
		s.appendTx(tx, fmt.Sprint("b", round), fmt.Sprint("a", round))
		s.noError(tx.Commit())
		return int64(1 + 3*round)
	}
	last := commitThree()
	equal(s, "events read", len(s.readPartition(0)), int(last))
	last = commitThree()
	equal(s, "events queried", len(s.allIDs()), int(last))
	last = commitThree()
	equal(s, "last sequence", s.streamInfo().Last[0], last)
	last = commitThree()
	equal(s, "lag", s.groupLag("g"), last)
	last = commitThree()
	equal(s, "events fetched", len(s.finishAll("g")), int(last))
	last = commitThree()
	s.createGroup("late", rheo.GroupConfig{Start: rheo.End})
	equal(s, "frontier of a group that starts at the end", s.frontierOf("late"), last)
	equalList(s, "log", idsOf(s.readPartition(0))[:7], []string{"0-1", "c1", "a1", "b1", "c2", "a2", "b2"})
}

func (s *subject) commitEvents(events ...rheo.Event) {
	s.Helper()
	tx := s.beginTx()
	s.noError(s.stream.AppendTx(s.Context(), tx.Tx, events...))
	s.noError(tx.Commit())
}

// Nothing reads the stream between the commit and the append. The appends vary: they touch one partition, touch all of
// them, or include a duplicate.
func appendAfterCommit(s *subject) {
	s.createStream(3)
	ctx := s.Context()
	other := s.stream
	if s.config.Join != nil {
		other = newClient(s.joinStore()).Stream(s.stream.Name())
	}
	var want []string
	step := func(id string) rheo.Event {
		want = append(want, id)
		return rheo.Event{ID: id, Key: "order"}
	}
	for i, others := range [][]rheo.Event{nil, make([]rheo.Event, 40), {{ID: "placed 0", Key: "order"}}, nil} {
		s.commitEvents(step(fmt.Sprint("placed ", i)))
		_, err := other.Append(ctx, append(others, step(fmt.Sprint("paid ", i)))...)
		s.noError(err)
	}
	stored := s.appendEvents(step("packed"))
	s.commitEvents(step("cancelled"))
	_, err := other.AppendExpecting(ctx, "order", stored[0].Sequence, rheo.Event{ID: "shipped"})
	s.checkError("AppendExpecting after a commit", err, rheo.ErrConflict)
	events, err := rheo.Collect(s.stream.Query(ctx, rheo.Filter{Keys: []string{"order"}}, nil))
	s.noError(err)
	equalList(s, "events of the key", idsOf(events), want)
}

func idAfterCommit(s *subject) {
	s.createStream(1)
	s.commitEvents(rheo.Event{ID: "a", Type: "placed"})
	_, err := s.stream.Append(s.Context(), rheo.Event{ID: "a", Type: "paid"})
	s.checkError("another event with the ID", err, rheo.ErrConflict)
	s.commitEvents(rheo.Event{ID: "b"})
	_, _, err = s.store.Append(s.Context(), store.AppendRequest{Stream: s.stream.Name(), Expected: map[int]int64{0: 1}},
		[]rheo.Event{{Stream: s.stream.Name(), ID: "c", Timestamp: s.clock.Now(), Payload: []byte("null")}})
	s.checkError("an append that expects the log from before the commit", err, rheo.ErrConflict)
	equal(s, "type of the event", s.readPartition(0)[0].Type, "placed")
}

// A store assigns sequences to committed events in batches, and this backlog is larger than one batch.
func backlogInOrder(s *subject) {
	s.createStream(1)
	var want []string
	for i := range 1201 {
		want = append(want, fmt.Sprint(2000-i))
	}
	s.commitEvents(newEvents(want[:700]...)...)
	s.commitEvents(newEvents(want[700:1200]...)...)
	s.appendEvents(newEvent(want[1200]))
	equalList(s, "log", idsOf(s.readPartition(0)), want)
}

func openTransaction(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	open := s.beginTx()
	s.appendTx(open, "first appended")
	want := []string{"0-1", "0-2"}
	if !s.config.OneWriter {
		second := s.beginTx()
		s.appendTx(second, "second appended")
		s.appendEvents(newEvent("third appended"))
		s.ack(s.fetchAll("g", 1, 2, 3)...)
		s.noError(second.Commit())
		s.ack(s.fetchAll("g", 4)...)
		want = append(want, "third appended", "second appended")
	}
	equalList(s, "log while a transaction is open", idsOf(s.readPartition(0)), want)
	equalList(s, "events queried while a transaction is open", s.allIDs(), want)
	equal(s, "last sequence while a transaction is open", s.streamInfo().Last[0], int64(len(want)))
	s.noError(open.Commit())
	equalList(s, "log", idsOf(s.readPartition(0)), append(want, "first appended"))
	s.finishAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

func ackInTransaction(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	d := s.fetchNext("g", 1, 2)
	rolledBack := s.beginTx()
	s.noError(s.settleTx(rolledBack, store.Acknowledge, d[0])[0])
	s.noError(rolledBack.Rollback())
	equal(s, "frontier after a rollback", s.frontierOf("g"), 0)

	committed := s.beginTx()
	s.noError(joinErrors(s.settleTx(committed, store.Acknowledge, d...), nil))
	s.noError(committed.Commit())
	equal(s, "frontier after a commit", s.frontierOf("g"), 2)
	if finisher, ok := s.store.(store.TxFinisher); ok { // as a consumer does after its handlers return
		s.noError(finisher.FinishTx(s.Context(), s.stream.Name(), "g", []store.Lease{d[0].Lease, d[1].Lease}))
	}
	s.checkRefused("a lease that a transaction has settled", d[0], rheo.ErrStaleLease)
	s.expireLeases()
	s.fetchAll("g")
}

func lostLeaseInTransaction(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 1, 2, 3, 4)
	s.release(d[0])
	s.replay("g", rheo.Filter{IDs: []string{d[1].ID}})
	tx := s.beginTx()
	results := s.settleTx(tx, store.Acknowledge, d[:3]...)
	s.checkError("a released lease", results[0], rheo.ErrStaleLease)
	s.checkError("a lease from before a replay", results[1], rheo.ErrStaleLease)
	s.noError(results[2])
	s.checkError("a lease that the transaction has settled", s.settleTx(tx, store.Acknowledge, d[2])[0], rheo.ErrStaleLease)
	s.noError(tx.Commit())
	s.ack(s.fetchAll("g", 1, 2)...)
	s.ack(d[3])
	equal(s, "lag", s.groupLag("g"), 0)
}

// The first transaction rolls back, the second commits, and the third has lost its lease.
func ackTxOfReceiver(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	receiver := rheo.NewReceiver(s.stream.Group("g"), nil)
	s.Cleanup(func() { _ = receiver.Close() })
	receive := func(id string, attempt int) []*rheo.Delivery {
		s.Helper()
		deliveries, err := receiver.Receive(s.Context(), 1)
		s.noError(err)
		equal(s, "event", deliveries[0].ID, id)
		equal(s, "attempt", deliveries[0].Attempt, attempt)
		return deliveries
	}
	d := receive("0-1", 1)
	tx := s.beginTx()
	s.noError(rheo.AckTx(s.Context(), tx.Tx, d...))
	s.noError(tx.Rollback())
	s.noError(receiver.Settle(s.Context(), errors.New("rolled back"), d...))
	equal(s, "lag after the rollback", s.groupLag("g"), 2)

	s.clock.Advance(time.Hour)
	d = receive("0-1", 2)
	tx = s.beginTx()
	s.noError(rheo.AckTx(s.Context(), tx.Tx, d...))
	s.noError(tx.Commit())
	s.noError(receiver.Settle(s.Context(), nil, d...))
	equal(s, "lag after the commit", s.groupLag("g"), 1)

	d = receive("0-2", 1)
	s.seek("g", rheo.End)
	tx = s.beginTx()
	s.checkError("an acknowledgement with a lost lease", rheo.AckTx(s.Context(), tx.Tx, d...), rheo.ErrStaleLease)
}

func ackAndAppendInTransaction(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)
	for _, commit := range []bool{false, true} {
		tx := s.beginTx()
		s.appendTx(tx, "next")
		s.noError(s.settleTx(tx, store.Acknowledge, d...)[0])
		if commit {
			s.noError(tx.Commit())
		} else {
			s.noError(tx.Rollback())
			equal(s, "lag after the rollback", s.groupLag("g"), 1)
		}
	}
	equalList(s, "events after the commit", s.finishAll("g"), []string{"next"})
	equal(s, "lag", s.groupLag("g"), 0)
}

func refusedInTransaction(s *subject) {
	s.createStream(1)
	tx := s.beginTx()
	err := s.client.Stream("nowhere").AppendTx(s.Context(), tx.Tx, newEvent("e"))
	s.checkMissing("a stream that does not exist", err, "stream")
	err = s.stream.AppendTx(s.Context(), tx.Tx, rheo.Event{Payload: []byte("{")})
	s.checkInvalid("an invalid payload", err, "payload")
	s.checkInvalid("no transaction", s.stream.AppendTx(s.Context(), nil, newEvent("e")), "transaction")
	s.appendTx(tx, "e1")
	s.noError(tx.Commit())
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e1"})
}

func transactionOfAnotherStore(s *subject) {
	s.createStream(1)
	type anotherStore struct{ rheo.Store }
	tx := s.beginTx()
	err := newClient(anotherStore{s.store}).Stream(s.stream.Name()).AppendTx(s.Context(), tx.Tx, newEvent("e"))
	s.checkError("a transaction of another store", err, rheo.ErrUnsupported)
	s.noError(tx.Rollback())
	equal(s, "events", len(s.readPartition(0)), 0)
}
