package consumertest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// acknowledgeSoon fails if a settlement gets lost, which would make Settle wait forever.
func (b *testbed) acknowledgeSoon(r *receiver, events []*rheo.Delivery) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	b.must(r.Settle(ctx, nil, events...))
	r.close()
	b.expectLag(0)
}

func TestSettlementsBeyondAFullCallAreStored(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for failures := range 2 {
		withGroup(t, func(b *testbed) {
			b.append(numbered("e", store.MaxBatch)...)
			b.append("last")
			r := b.receiver(&rheo.ReceiverOptions{MaxInFlight: store.MaxBatch + 1})
			events := append(r.receiveAll(store.MaxBatch), r.receiveAll(1)...)
			b.store.Inject(faultstore.Times(failures, faultstore.Fail(rheo.ErrUnavailable)), faultstore.Settle)
			b.acknowledgeSoon(r, events)
		})
	}
}

func TestFailedSettleIsRepeatedForEveryPartition(t *testing.T) {
	t.Parallel()
	withConfig(t, 3, rheo.GroupConfig{}, func(b *testbed) {
		r := b.receiver(nil)
		var events []*rheo.Delivery
		for partition := range 3 {
			b.appendTo(partition, "e")
			events = append(events, r.receiveAll(1)...)
		}
		b.store.Inject(faultstore.Times(1, faultstore.Fail(rheo.ErrUnavailable)), faultstore.Settle)
		b.acknowledgeSoon(r, events)
	})
}

func TestAnyPartOfABatchCanBeAcknowledgedInATransaction(t *testing.T) {
	t.Parallel()
	for subset := range 1 << 3 {
		withGroup(t, func(b *testbed) {
			b.append("e1", "e2", "e3")
			r := b.receiver(nil)
			events := r.receiveAll(3)
			tx := &fakeTx{}
			for i, d := range events {
				if subset&(1<<i) != 0 {
					b.must(rheo.AckTx(b.t.Context(), tx, d))
				}
			}
			b.must(tx.commit())
			b.acknowledgeSoon(r, events)
		})
	}
}

// expectUnfinished is stricter than expectLag, which includes the finished events behind an unfinished one.
func (b *testbed) expectUnfinished(want int64) {
	b.t.Helper()
	if got := b.info().Unfinished; got != want {
		b.t.Errorf("%d events are unfinished, want %d", got, want)
	}
}

// failOnce makes the next call of Settle fail for each of its leases.
func (b *testbed) failOnce(err error) {
	b.store.Inject(faultstore.Times(1, faultstore.FailLeases(func(store.Lease) error { return err })), faultstore.Settle)
}

// The events are settled out of order, so the store isn't told that they follow the first.
func TestNoEventFinishesBehindAFailedSettlement(t *testing.T) {
	t.Parallel()
	for _, failure := range []error{rheo.ErrRefused, rheo.ErrStaleLease} {
		for _, outcome := range []error{nil, rheo.Reject(errHandler)} {
			withConfig(t, 1, inOrder, func(b *testbed) {
				b.append(numbered("e", 5)...)
				r := b.receiver(nil)
				events := r.receiveAll(5)
				b.failOnce(failure)
				_ = r.Settle(b.t.Context(), nil, events[0])
				_ = r.Settle(b.t.Context(), errHandler, events[4]) // a later failure must not hide the first
				if r.Settle(b.t.Context(), outcome, events[2]) == nil {
					b.t.Errorf("after %v, a later event was settled with the outcome %v", failure, outcome)
				}
				r.close()
				b.expectUnfinished(5)
			})
		}
	}
}

// The later acknowledgements travel in the same call, so only the store can stop them.
func TestRefusedSettlementStopsTheRestOfItsCall(t *testing.T) {
	t.Parallel()
	for refused := range int64(3) {
		withConfig(t, 1, inOrder, func(b *testbed) {
			b.append("e1", "e2", "e3")
			r := b.receiver(nil)
			b.store.Inject(faultstore.Times(1, faultstore.FailLeases(func(l store.Lease) error {
				if l.Sequence == refused+1 {
					return rheo.ErrRefused
				}
				return nil
			})), faultstore.Settle)
			_ = r.Settle(b.t.Context(), nil, r.receiveAll(3)...)
			r.close()
			b.expectUnfinished(3 - refused)
		})
	}
}

func TestSettleAfterAnAmbiguousCall(t *testing.T) {
	t.Parallel()
	refuse := func(store.Lease) error { return errors.Join(rheo.ErrStaleLease, store.ErrEarlierOpen) }
	for name, test := range map[string]struct {
		faults  []faultstore.Fault // one for each call
		wantErr error
		wantLag int64
	}{
		"stored, then an outage": {faults: []faultstore.Fault{faultstore.LoseReply(rheo.ErrAmbiguous), faultstore.Fail(rheo.ErrUnavailable)}},
		"not stored, then refused": {
			faults:  []faultstore.Fault{faultstore.Fail(rheo.ErrAmbiguous), faultstore.FailLeases(refuse)},
			wantErr: store.ErrEarlierOpen, wantLag: 1,
		},
	} {
		withGroup(t, func(b *testbed) {
			b.append("e")
			r := b.receiver(nil)
			for i, fault := range test.faults {
				b.store.Inject(faultstore.When(func(c *faultstore.Call) bool { return c.Number == i+1 }, fault), faultstore.Settle)
			}
			err := r.Settle(b.t.Context(), nil, r.receiveAll(1)...)
			if !errors.Is(err, test.wantErr) {
				b.t.Errorf("%s: the error is %v, want %v", name, err, test.wantErr)
			}
			r.close()
			b.expectLag(test.wantLag)
		})
	}
}

// The transaction may hold the event although AckTx has failed, so the store must not wait for it.
func TestSettlementAfterAFailedAckTxNamesTheTransaction(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		r := b.receiver(nil)
		d := r.receiveAll(1)[0]
		b.store.Inject(faultstore.Times(1, faultstore.Fail(rheo.ErrAmbiguous)), faultstore.Renew)
		err := rheo.AckTx(b.t.Context(), &fakeTx{}, d)
		b.must(r.Settle(b.t.Context(), err, d))
		r.close()
		if sent := b.store.Calls(faultstore.Settle)[0].Settlements[0]; err == nil || !sent.InTx {
			b.t.Errorf("AckTx has returned %v, and the settlement is %+v", err, sent)
		}
	})
}

// The first transaction rolls back, and the second event's acknowledgement has yet to reach the store.
func TestTransactionDoesNotOvertakeOneThatRolledBack(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, inOrder, func(b *testbed) {
		b.append("e1", "e2", "e3")
		r := b.receiver(nil)
		events := r.receiveAll(3)
		b.must(rheo.AckTx(b.t.Context(), &fakeTx{}, events[0]))
		b.store.Inject(faultstore.Times(1, faultstore.Delay(time.Second)), faultstore.Settle)
		var settling sync.WaitGroup
		settling.Go(func() { _ = r.Settle(b.t.Context(), nil, events[1]) })
		synctest.Wait()

		if err := rheo.AckTx(b.t.Context(), &fakeTx{}, events[2]); !errors.Is(err, store.ErrEarlierOpen) {
			b.t.Errorf("AckTx returns %v", err)
		}
		settling.Wait()
		r.close()
		b.expectUnfinished(2) // the caller has chosen to acknowledge the second before the first
	})
}
