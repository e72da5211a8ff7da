package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// giveUp gives up the event of partition 0 with this sequence, as another process does.
func (b *testbed) giveUp(sequence int64) int {
	b.t.Helper()
	n, err := b.direct.GiveUpInFlight(b.t.Context(), rheo.PendingEvent{Event: rheo.Event{Sequence: sequence}})
	b.must(err)
	return n
}

func TestGiveUpEndsContextWithinFiveSeconds(t *testing.T) {
	t.Parallel()
	for _, lease := range []time.Duration{0, 10 * time.Minute} {
		for begin := time.Duration(0); begin < 9*time.Second; begin += 450 * time.Millisecond {
			withGroup(t, func(b *testbed) {
				causes := make(chan error, 1)
				defer b.start(func(ctx context.Context, _ *rheo.Delivery) error {
					<-ctx.Done()
					causes <- context.Cause(ctx)
					return ctx.Err()
				}, &rheo.ConsumerOptions{LeaseDuration: lease}).stop()
				b.pass(begin)
				b.append("export")
				b.pass(10 * time.Millisecond)
				b.giveUp(1)
				b.pass(4600 * time.Millisecond)
				expectEqual(b.t, fmt.Sprint("dead letters of a handler that began after ", begin), b.deadLetters(), []string{"export: given up by hand"})
				if cause := <-causes; !errors.Is(cause, rheo.ErrGivenUp) || !errors.Is(cause, rheo.ErrStaleLease) {
					b.t.Errorf("cause %v", cause)
				}
				if warnings := b.logs.at(slog.LevelWarn, "reason"); len(warnings) != 1 {
					b.t.Errorf("warnings %q, want one of the dead letter", warnings)
				}
			})
		}
	}
}

// The handler ignores its context for a random time, and returns anything. The event may be given up before the handler begins.
func TestGivenUpEventKeepsItsKeyUntilHandlerReturns(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	results := []error{nil, errors.New("failed"), rheo.Release(0), rheo.Reject(errors.New("bad")), rheo.Continue("page 2")}
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
			work := time.Second << random.IntN(7)
			result := results[random.IntN(len(results))]
			calls := newCalls()
			handler := calls.of(func(_ context.Context, d *rheo.Delivery) error {
				passTime(work)
				if d.ID == "export" {
					return result
				}
				return nil
			})
			_, err := b.direct.Stream().Append(b.t.Context(),
				rheo.Event{ID: "first", Key: "acme"}, rheo.Event{ID: "export", Key: "acme"}, rheo.Event{ID: "last", Key: "acme"})
			b.must(err)
			defer b.start(handler, nil).stop()
			defer b.startAnother(handler, nil).stop()
			b.pass(time.Duration(random.Int64N(int64(2 * work))))
			given := b.giveUp(2)
			for given == 0 { // the group has not had the event yet
				b.pass(time.Millisecond)
				given = b.giveUp(2)
			}
			b.pass(10 * time.Minute)
			expectEqual(b.t, fmt.Sprint("dead letters with seed ", seed), b.deadLetters(), []string{"export: given up by hand"})
			if events := calls.events(); calls.mostAtOnce() != 1 || events[len(events)-1] != "last/1" || b.lag() != 0 {
				b.t.Errorf("seed %d: calls %v, %d at once, lag %d", seed, events, calls.mostAtOnce(), b.lag())
			}
		})
	}
}

func TestGiveUpInterruptsBatch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("a", "b", "c")
		var again []string
		run := b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
			if len(batch) == 3 {
				<-ctx.Done()
				return ctx.Err()
			}
			for _, d := range batch {
				again = append(again, fmt.Sprint(d.ID, "/", d.Attempt))
			}
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1})
		b.pass(time.Second)
		b.giveUp(2)
		b.pass(5 * time.Second)
		run.stop()
		expectEqual(b.t, "dead letters", b.deadLetters(), []string{"b: given up by hand"})
		expectEqual(b.t, "events that came again", again, []string{"a/1", "c/1"})
	})
}

func TestGiveUpEndsContextOfReceiver(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("export")
		r := b.receiver(nil)
		defer r.close()
		d := r.receive(1)[0]
		ctx := r.Context(b.t.Context(), d)
		b.giveUp(1)
		b.pass(5 * time.Second)
		if cause := context.Cause(ctx); !errors.Is(cause, rheo.ErrGivenUp) {
			b.t.Errorf("cause %v", cause)
		}
		if err := rheo.AckTx(b.t.Context(), nil, d); !errors.Is(err, rheo.ErrGivenUp) {
			b.t.Errorf("AckTx: %v", err)
		}
		b.must(r.Settle(b.t.Context(), nil, d))
		expectEqual(b.t, "dead letters", b.deadLetters(), []string{"export: given up by hand"})
	})
}

func TestQuickHandlersRenewNoEarlier(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 1000)...)
		run := b.start(func(context.Context, *rheo.Delivery) error {
			passTime(300 * time.Millisecond)
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1})
		b.pass(time.Minute + time.Second)
		run.stop()
		if n := len(b.store.Calls(faultstore.Renew)); n > 12 {
			b.t.Errorf("%d renewals in a minute, want one in 5s", n)
		}
	})
}

// storeWithoutAbilities has no capabilities.
type storeWithoutAbilities struct{ rheo.Store }

func (storeWithoutAbilities) Capabilities() store.Capabilities { return store.Capabilities{} }

func TestStoreWithoutGiveUpInFlight(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		if _, err := groupOf(rheo.New(storeWithoutAbilities{b.store}, nil)).GiveUpInFlight(b.t.Context()); !errors.Is(err, rheo.ErrUnsupported) {
			b.t.Error(err)
		}
	})
}
