package consumertest

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
)

// These tests count the calls that a consumer saves. Among twenty processes, each would take a turn at the partition.

// reportingStore adds to the report of each fetch what PostgreSQL would say.
type reportingStore struct {
	rheo.Store
}

func (s reportingStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.Store.(store.Notifier).Notify(stream)
}

func (s reportingStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := s.Store.Fetch(ctx, r)
	report.IsCaughtUp = true
	report.LeavesNothing = len(deliveries) < r.Max
	return deliveries, report, err
}

func (b *testbed) startReporting(handler rheo.Handler) *running {
	client := rheo.New(reportingStore{b.store}, &rheo.Options{Logger: slog.New(b.logs)})
	run := b.run(rheo.NewConsumer(groupOf(client), handler, nil))
	synctest.Wait()
	return run
}

func TestFetchThatLeavesNothingIsNotRepeated(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		seen := newCalls()
		run := b.startReporting(seen.of(newBlocked(0).handle))
		before := b.store.Count(faultstore.Fetch)
		for _, id := range numbered("e", 3) {
			b.append(id)
			synctest.Wait()
		}
		if n := b.store.Count(faultstore.Fetch) - before; n != 3 {
			b.t.Errorf("%d fetches for 3 events", n)
		}
		run.stop()
		expectEqual(b.t, "handled", seen.events(), []string{"e1/1", "e2/1", "e3/1"})
	})
}

// startLingering starts a consumer whose last call has settled several events.
func (b *testbed) startLingering(handler rheo.Handler) *running {
	b.store.Inject(faultstore.Delay(time.Millisecond), faultstore.Settle)
	run := b.start(handler, nil)
	b.append("first")
	synctest.Wait()
	b.append("second", "third")
	b.pass(5 * time.Millisecond)
	return run
}

func TestLiveEventsShareAcknowledgements(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		run := b.startLingering(succeed)
		for _, id := range numbered("e", 100) {
			b.append(id)
			passTime(10 * time.Millisecond)
		}
		calls := b.store.Count(faultstore.Settle)
		if calls < 15 || calls > 25 {
			b.t.Errorf("%d calls for the 100 events of a second, want about 20", calls)
		}
		run.stop()
	})
}

func TestWaitEndsLingering(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		run := b.startLingering(succeed)
		b.store.Inject(faultstore.Delay(time.Millisecond), faultstore.Fetch)
		b.append("awaited")
		ctx, cancel := context.WithTimeout(b.t.Context(), 10*time.Millisecond)
		defer cancel()
		if err := b.group.Wait(ctx, rheo.Event{ID: "awaited"}); err != nil {
			b.t.Error(err)
		}
		run.stop()
	})
}

func TestBusyKeyEndsLingering(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		run := b.startLingering(succeed)
		for _, id := range numbered("e", 3) {
			b.appendWithKey("a", id)
			b.pass(5 * time.Millisecond)
		}
		b.expectLag(0)
		run.stop()
	})
}

func TestQuickHandlersCauseNoRenewals(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		run := b.start(newBlocked(200*time.Millisecond).handle, nil)
		for i := range 200 { // so there is always a lease
			b.append(fmt.Sprint(i))
			passTime(100 * time.Millisecond)
		}
		if n := b.store.Count(faultstore.Renew); n != 0 {
			b.t.Errorf("%d renewals in 20 s", n)
		}
		run.stop()
	})
}

// A fetch that only skips events does not clear the error of a poll, so the group must still be polled.
func TestSkippingGroupRecoversFromFailedPoll(t *testing.T) {
	t.Parallel()
	withStore(t, likePostgres, 1, rheo.GroupConfig{}, func(b *testbed) {
		b.store.Inject(faultstore.Times(1, faultstore.Fail(rheo.ErrUnavailable)), faultstore.FindDue)
		run := b.startForType("rare", newCalls().of(nil))
		defer run.stop()
		b.pass(time.Second + time.Millisecond)
		if run.Health().Err == nil {
			t.Fatal("the first poll has not failed")
		}
		b.appendLive(300, "frequent")
		err := run.Health().Err
		if err != nil {
			t.Errorf("three seconds later, the consumer still reports: %v", err)
		}
	})
}

// A peer's handover wakes the consumer before the event is due, just ahead of the poll that has to find it.
func TestNextPollFindsHandedOverEvent(t *testing.T) {
	t.Parallel()
	withStore(t, likePostgres, 1, rheo.GroupConfig{}, func(b *testbed) {
		b.append("handed over")
		fetch := store.FetchRequest{Stream: "stream", Group: "group", Consumer: "peer", Max: 1, LeaseDuration: time.Minute}
		deliveries, _, err := b.store.Fetch(b.t.Context(), fetch)
		b.must(err)
		seen := newCalls()
		defer b.start(seen.of(nil), nil).stop()

		b.pass(900 * time.Millisecond)
		release := store.Settlement{Lease: deliveries[0].Lease, Outcome: store.Release, Delay: 50 * time.Millisecond}
		_, err = b.store.Settle(b.t.Context(), store.SettleRequest{Stream: "stream", Group: "group", Settlements: []store.Settlement{release}})
		b.must(err)
		b.pass(200 * time.Millisecond)
		if len(seen.list()) != 1 {
			t.Errorf("calls after the first poll: %v, want one", seen.list())
		}
	})
}
