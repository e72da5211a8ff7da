package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// fakeTx is a transaction for any store. It makes the changes when it is committed.
type fakeTx struct{ changes []func() error }

func (tx *fakeTx) commit() error {
	for _, change := range tx.changes {
		if err := change(); err != nil {
			return err
		}
	}
	return nil
}

func (tx *fakeTx) Bind(s rheo.Store) (rheo.Store, error) { return boundStore{s, tx}, nil }

// boundStore is a store whose changes belong to a transaction.
type boundStore struct {
	rheo.Store
	tx *fakeTx
}

func (s boundStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	s.tx.changes = append(s.tx.changes, func() error {
		_, _, err := s.Store.Append(context.WithoutCancel(ctx), r, events)
		return err
	})
	return slices.Clone(events), 0, nil
}

// Settle renews the leases to find out whether they are still held.
func (s boundStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	s.tx.changes = append(s.tx.changes, func() error {
		errs, err := s.Store.Settle(context.WithoutCancel(ctx), r)
		return errors.Join(err, errors.Join(errs...))
	})
	renewal := store.RenewRequest{Stream: r.Stream, Group: r.Group, LeaseDuration: 30 * time.Second}
	for _, settlement := range r.Settlements {
		renewal.Leases = append(renewal.Leases, settlement.Lease)
	}
	return s.Store.Renew(ctx, renewal)
}

// finishingStore counts the calls with which a consumer tidies up after transactions.
type finishingStore struct {
	rheo.Store
	calls *atomic.Int64
}

func (s finishingStore) FinishTx(context.Context, string, string, []store.Lease) error {
	s.calls.Add(1)
	return nil
}

// Nobody waits for that call, so a consumer makes it once for the transactions of 20 ms.
func TestTransactionsAreFinishedInBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		const events = 500
		b.append(numbered("e", events)...)
		finishing := finishingStore{Store: b.store, calls: new(atomic.Int64)}
		client := rheo.New(finishing, &rheo.Options{Logger: slog.New(b.logs)})
		run := b.run(rheo.NewConsumer(groupOf(client), func(ctx context.Context, d *rheo.Delivery) error {
			passTime(2 * time.Millisecond)
			tx := &fakeTx{}
			if err := rheo.AckTx(ctx, tx, d); err != nil {
				return err
			}
			return tx.commit()
		}, &rheo.ConsumerOptions{Concurrency: 1}))
		b.waitUntilFinished()
		run.stop()
		if calls := finishing.calls.Load(); calls == 0 || calls > events/5 {
			b.t.Errorf("%d calls for %d transactions within a second", calls, events)
		}
	})
}

// Ten handlers need 0.6 s for these events. If the settler lingered although its leases use up MaxInFlight, they would need 6 s.
func TestSmallMaxInFlightEndsLingering(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 3000)...)
		client := rheo.New(finishingStore{Store: b.store, calls: new(atomic.Int64)}, &rheo.Options{Logger: slog.New(b.logs)})
		run := b.run(rheo.NewConsumer(groupOf(client), func(ctx context.Context, d *rheo.Delivery) error {
			passTime(2 * time.Millisecond)
			tx := &fakeTx{}
			if err := rheo.AckTx(ctx, tx, d); err != nil {
				return err
			}
			return tx.commit()
		}, &rheo.ConsumerOptions{MaxInFlight: 10}))
		passTime(3 * time.Second)
		b.expectLag(0)
		run.stop()
	})
}

var errCommit = errors.New("connection lost")

// TestAckTx tests what happens to an event after AckTx, for each way in which the transaction can end.
func TestAckTx(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		end     func(tx *fakeTx) error // the end of the transaction, and the result of the handler
		handled []string
		settled []string // by the consumer, not in the transaction
	}{
		"commit":               {(*fakeTx).commit, []string{"e/1"}, nil},
		"rollback":             {func(*fakeTx) error { return errHandler }, []string{"e/1", "e/2"}, []string{"retry e", "acknowledge e"}},
		"rollback, ignored":    {func(*fakeTx) error { return nil }, []string{"e/1", "e/1"}, []string{"acknowledge e"}},
		"unknown, committed":   {func(tx *fakeTx) error { return errors.Join(tx.commit(), errCommit) }, []string{"e/1"}, []string{"retry e"}},
		"unknown, rolled back": {func(*fakeTx) error { return errCommit }, []string{"e/1", "e/2"}, []string{"retry e", "acknowledge e"}},
		"committed, then reject": {
			func(tx *fakeTx) error { return errors.Join(tx.commit(), rheo.Reject(errHandler)) }, []string{"e/1"}, []string{"reject e"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				b.append("e")
				seen := newCalls()
				run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
					if len(seen.list()) > 1 {
						return nil
					}
					tx := &fakeTx{}
					b.must(rheo.AckTx(ctx, tx, d))
					err := test.end(tx)
					time.Sleep(40 * time.Second) // with two renewals
					if ctx.Err() != nil {
						b.t.Errorf("the context of the handler has ended: %v", context.Cause(ctx))
					}
					return err
				}), nil)
				time.Sleep(3 * time.Minute)
				if n := run.inFlight(); n != 0 {
					b.t.Errorf("%d in flight", n)
				}
				run.stop()
				expectEqual(b.t, "handled", seen.events(), test.handled)
				var settled []string
				for _, s := range b.settlements() {
					if s != "acknowledge e" || len(test.handled) > 1 {
						settled = append(settled, s)
					}
				}
				expectEqual(b.t, "settled", settled, test.settled)
				expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, ""), nil)
				expectEqual(b.t, "dead letters", b.deadLetters(), nil)
				b.expectLag(0)
			})
		})
	}
}

// If another consumer has got the event, AckTx returns ErrStaleLease, and the loss is reported as usual.
func TestAckTxOfLostLease(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2")
		run := b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
			b.takeAway([]string{"e2"})
			err := rheo.AckTx(ctx, &fakeTx{}, batch...)
			if !errors.Is(err, rheo.ErrStaleLease) {
				b.t.Errorf("AckTx: %v", err)
			}
			return err
		}, &rheo.ConsumerOptions{BatchSize: 2, MaxInFlight: 2, Concurrency: 1})
		synctest.Wait()
		run.stop()
		expectEqual(b.t, "settled", b.settlements(), []string{"retry e1", "retry e2"})
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "leases"), []string{"leases lost: 1"})
	})
}

// AckTx works for events of a receiver, too. Settle then asks nothing of the store.
func TestReceiverAckTx(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, inOrder, func(b *testbed) {
		b.append("e1", "e2", "e3")
		r := b.receiver(nil)
		events := r.receiveAll(3)
		tx := &fakeTx{}
		b.must(rheo.AckTx(b.t.Context(), tx, events...))
		b.must(tx.commit())
		n := b.store.Count(faultstore.Settle)
		b.must(r.Settle(b.t.Context(), nil, events[0], events[1]))
		if b.store.Count(faultstore.Settle) != n {
			b.t.Error("Settle has asked the store")
		}
		b.must(r.Settle(b.t.Context(), errCommit, events[2])) // the commit has succeeded, so the event is finished
		r.expectInFlight(0)
		b.append("e4")
		expectEqual(b.t, "received", idsOf(r.receiveAll(1)), []string{"e4"})
		r.close()
		b.expectLag(1)
	})
}

func TestAckTxErrors(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		ctx := b.t.Context()
		other, err := b.direct.Stream().EnsureGroup(ctx, "another", nil)
		b.must(err)
		b.append("e")
		r, another := b.receiver(nil), &receiver{rheo.NewReceiver(b.client.Stream("stream").Group(other.Name()), nil), b.t}
		own, foreign := r.receiveAll(1)[0], another.receiveAll(1)[0]
		for _, test := range []struct {
			name string
			err  error
			kind error
			text string
		}{
			{"nil", rheo.AckTx(ctx, &fakeTx{}, nil), rheo.ErrInvalid, "delivery 1 of 1 has no lease; pass a delivery that"},
			{"made by hand", rheo.AckTx(ctx, &fakeTx{}, own, &rheo.Delivery{Event: own.Event}), rheo.ErrInvalid, "delivery 2 of 2 has no lease"},
			{"two groups", rheo.AckTx(ctx, &fakeTx{}, own, foreign), rheo.ErrInvalid, "belong to several groups"},
			{"too many", rheo.AckTx(ctx, &fakeTx{}, slices.Repeat([]*rheo.Delivery{own}, 10_001)...), rheo.ErrInvalid, "batch has 10001 events"},
			{"no transaction", rheo.AckTx(ctx, nil, own), rheo.ErrInvalid, "transaction must not be nil"},
			{"other database", rheo.AckTx(ctx, foreignTx{}, own), rheo.ErrUnsupported, "another kind of database"},
		} {
			if !errors.Is(test.err, test.kind) || !strings.Contains(test.err.Error(), test.text) {
				b.t.Errorf("%s: %v, want %q", test.name, test.err, test.text)
			}
		}
		b.must(rheo.AckTx(ctx, nil))
		r.close()
		another.close()
		b.expectLag(1)
	})
}

// foreignTx is a transaction of another kind of database.
type foreignTx struct{}

func (foreignTx) Bind(rheo.Store) (rheo.Store, error) {
	return nil, fmt.Errorf("%w: the transaction belongs to another kind of database", rheo.ErrUnsupported)
}

// notingStore is a store whose transactions only note what they acknowledge.
type notingStore struct {
	rheo.Store
	finish func(leases []store.Lease) error
}

func (s notingStore) FinishTx(_ context.Context, _, _ string, leases []store.Lease) error {
	return s.finish(leases)
}

type notingTx struct{}

func (notingTx) Bind(s rheo.Store) (rheo.Store, error) { return notingBound{s}, nil }

// notingBound is the store in the transaction.
type notingBound struct{ rheo.Store }

func (notingBound) Settle(_ context.Context, r store.SettleRequest) ([]error, error) {
	return make([]error, len(r.Settlements)), nil
}

// If the store cannot finish the events of a transaction, it is asked again. An ordinary acknowledgement would be wrong, because the
// transaction may have rolled back.
func TestFinishTxIsRepeated(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2")
		var finished []int
		s := notingStore{b.store, func(leases []store.Lease) error {
			if finished = append(finished, len(leases)); len(finished) < 3 {
				return rheo.ErrUnavailable
			}
			return nil
		}}
		client := inOwnProcess(rheo.New(s, &rheo.Options{Logger: slog.New(b.logs)}))
		r := &receiver{rheo.NewReceiver(groupOf(client), nil), b.t}
		events := r.receiveAll(2)
		b.must(rheo.AckTx(b.t.Context(), notingTx{}, events...))
		b.must(r.Settle(b.t.Context(), nil, events...))
		expectEqual(b.t, "calls of FinishTx", finished, []int{2, 2, 2})
		r.expectInFlight(0)
		r.close()
		expectEqual(b.t, "settled", b.settlements(), nil)
		b.expectLag(2)
	})
}
