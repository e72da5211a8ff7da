package storetest

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// commitAckTx calls AckTx once per argument, all in one transaction.
func (s *subject) commitAckTx(calls ...[]*rheo.Delivery) {
	s.Helper()
	tx := s.beginTx()
	for _, deliveries := range calls {
		s.noError(rheo.AckTx(s.Context(), tx.Tx, deliveries...))
	}
	s.noError(tx.Commit())
}

// A store may mark an event as finished only some time after its transaction commits. It must not refuse the key's next
// event in the meantime.
func transactionsFollowEachOther(s *subject) {
	s.createKeyed("aaaaaaaaaa")
	receiver, d := s.receiveAll(10)
	s.commitAckTx(d[0:1])
	s.commitAckTx(d[1:2])
	s.commitAckTx(d[2:4])
	s.commitAckTx(d[4:5], d[5:6], d[6:8])
	s.noError(receiver.Settle(s.Context(), nil, d[:9]...)) // event 9 is settled outside a transaction
	s.commitAckTx(d[9:])
	s.checkFinished("g")
}

// The first event's commit is lost, but its consumer believes that it succeeded.
func transactionWaitsForEarlier(s *subject) {
	s.createKeyed("aaa")
	receiver, d := s.receiveAll(3)
	lost := s.beginTx()
	s.noError(errors.Join(rheo.AckTx(s.Context(), lost.Tx, d[0]), lost.Rollback()))
	s.noError(receiver.Settle(s.Context(), nil, d[0]))

	for _, later := range [][]*rheo.Delivery{d[1:2], d[1:]} {
		tx := s.beginTx()
		s.checkEarly("AckTx", rheo.AckTx(s.Context(), tx.Tx, later...))
		s.noError(tx.Rollback())
	}
	s.checkEarly("the result of the handler", receiver.Settle(s.Context(), store.ErrEarlierOpen, d[1]))
	s.noError(receiver.Close())
	s.expireLeases()
	var again []*rheo.Delivery
	// Some stores return the later events only after the first one is finished.
	for range 3 {
		fetched := s.fetchEvents("g", 10)
		for _, one := range fetched {
			equal(s, "attempt", one.Attempt, 1)
			s.ack(one)
		}
		again = append(again, fetched...)
	}
	equalList(s, "sequences that come again", sequencesOf(again), []int64{1, 2, 3})
}

func transactionWaitsForCaller(s *subject) {
	s.createKeyed("aaa")
	receiver, d := s.receiveAll(3)
	s.noError(receiver.Settle(s.Context(), nil, d[1]))
	tx := s.beginTx()
	s.checkEarly("AckTx", rheo.AckTx(s.Context(), tx.Tx, d[2]))
	s.noError(tx.Rollback())
	s.noError(receiver.Settle(s.Context(), nil, d[0]))
	s.commitAckTx(d[2:])
	s.noError(receiver.Settle(s.Context(), nil, d[2]))
	s.checkFinished("g")
}

// Every second event is handled in a transaction. If the process died after a commit, nothing before that event may be
// left to redeliver.
func transactionFollowsOrdinaryHandler(s *subject) {
	s.noError(s.beginTx().Rollback()) // skips the case on its own goroutine if the store has no transactions
	s.createKeyed("aaaaaaaa")
	var committed []int64
	s.drainWith(rheo.NewConsumer(s.groupToDrain(), func(ctx context.Context, d *rheo.Delivery) error {
		if d.Sequence%2 == 1 {
			return nil
		}
		tx := s.beginTx()
		if err := rheo.AckTx(ctx, tx.Tx, d); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		committed = append(committed, d.Sequence)
		info, err := s.stream.Group("g").Info(ctx)
		if err != nil || info.Partitions[0].Frontier < d.Sequence-1 {
			s.Errorf("after the commit of event %d, the group has %+v, %v", d.Sequence, info.Partitions, err)
		}
		return nil
	}, &rheo.ConsumerOptions{Concurrency: 1}))
	equalList(s, "commits", committed, []int64{2, 4, 6, 8})
	s.checkFinished("g")
}
