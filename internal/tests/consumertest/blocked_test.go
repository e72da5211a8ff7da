package consumertest

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// fillLedger leases events of partition 1 for an hour, and finishes every second one. So the ledger needs an entry for each of the others.
func (b *testbed) fillLedger() {
	b.t.Helper()
	for _, name := range []string{"a", "b"} {
		b.appendTo(1, numbered(name, ledger.DefaultMaxRuns)...)
		deliveries, _, err := b.inner.Fetch(b.t.Context(), store.FetchRequest{
			Stream: "stream", Group: "group", Consumer: "other", Max: ledger.DefaultMaxRuns, LeaseDuration: time.Hour,
		})
		b.must(err)
		r := store.SettleRequest{Stream: "stream", Group: "group"}
		for i := 0; i < len(deliveries); i += 2 {
			r.Settlements = append(r.Settlements, store.Settlement{Lease: deliveries[i].Lease, Outcome: store.Acknowledge})
		}
		results, err := b.inner.Settle(b.t.Context(), r)
		b.must(errors.Join(append(results, err)...))
	}
}

// If too many separate events are in flight, the group gets no new ones. A consumer must report that once, and once that it is over.
func TestBlockedPartition(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
		o := b.observe()
		b.fillLedger()
		var handledNew atomic.Bool
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			if d.ID == "new" {
				handledNew.Store(true)
			}
			return nil
		}, nil)
		synctest.Wait()
		b.appendTo(1, "new")
		b.store.Forget()
		time.Sleep(50 * time.Minute)
		if handledNew.Load() {
			b.t.Error("the partition is not blocked")
		}
		const began, ended = "the group gets no new events from some partitions: [1]", "the group gets new events from these partitions again: [1]"
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "partitions"), []string{began})
		if n := len(b.store.Calls(faultstore.Groups)); n > 50 {
			b.t.Errorf("the consumer has looked %d times in 50 minutes", n)
		}

		// Another process that starts now reports it at once.
		other := b.run(rheo.NewConsumer(groupOf(b.newClient(nil)), func(context.Context, *rheo.Delivery) error { return nil }, nil))
		synctest.Wait()
		other.stop()
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "partitions"), []string{began, began})

		time.Sleep(20 * time.Minute)
		run.stop()
		if lines := b.logs.at(slog.LevelInfo, "partitions"); lines[len(lines)-1] != ended {
			b.t.Errorf("information %v", lines)
		}
		if !handledNew.Load() {
			b.t.Error("the new event was not handled after the leases had ended")
		}
		expectEqual(b.t, "notices", o.noticesOf(observe.PartitionsBlocked, observe.PartitionsUnblocked),
			[]string{"partitions_blocked", "partitions_unblocked"})
	})
}
