package consumertest

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// A cron job gets no second chance until its next run, and its script may treat any failure as an alarm.
func TestDrainOutlastsBriefRefusals(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]rheo.GroupConfig{
		"defaults":     {},
		"long backoff": {MinRetryDelay: time.Minute},
		"strict order": {Ordering: rheo.OrderingKey, StrictOrder: true},
	} {
		for _, events := range []int{1, 20, 300} {
			for outage := 500 * time.Millisecond; outage < 10*time.Second; outage += 3 * time.Second {
				t.Run(fmt.Sprint(name, "/", events, "/", outage), func(t *testing.T) {
					t.Parallel()
					withStore(t, plain, 1, config, func(b *testbed) {
						b.appendKeys(events, 10)
						db := refuseFor(outage)
						defer db.Close()
						consumer := rheo.NewConsumer(b.group, inEmptyTx(db, succeed), nil)
						b.expectDrain(consumer, rheo.DrainResult{Finished: int64(events)}, outage+15*time.Second)
					})
				})
			}
		}
	}
}

func TestDrainReportsLastingRefusals(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		healthy := sql.OpenDB(emptyDatabase{})
		defer healthy.Close()
		refusing := refuseFor(time.Hour)
		defer refusing.Close()
		b.appendKeys(100, 100)
		start := time.Now()
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if d.Sequence%10 == 0 {
				return inEmptyTx(refusing, succeed)(ctx, d)
			}
			if time.Since(start) > time.Second {
				b.t.Errorf("event %d of the healthy database was late", d.Sequence)
			}
			return inEmptyTx(healthy, succeed)(ctx, d)
		}
		result, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
		if err != nil || result.Finished != 90 || result.Failed != 10 || result.Waiting != 10 {
			b.t.Errorf("Drain returned %+v, %v", result, err)
		}
		if !strings.Contains(result.LastError, "connection refused") {
			b.t.Errorf("the last error is %q", result.LastError)
		}
		if time.Since(start) > 20*time.Second {
			b.t.Errorf("the drain took %v", time.Since(start))
		}
	})
}

func TestDrainOutlastsASecondOutage(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{Ordering: rheo.OrderingPartition}, func(b *testbed) {
		first := refuseFor(300 * time.Millisecond)
		defer first.Close()
		second := refuseFor(18 * time.Second) // first used after about 15 seconds
		defer second.Close()
		b.appendKeys(30, 1)
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			db := first
			if d.Sequence > 14 {
				db = second
			}
			return inEmptyTx(db, func(context.Context, *rheo.Delivery) error {
				b.pass(time.Second)
				return nil
			})(ctx, d)
		}
		b.expectDrain(rheo.NewConsumer(b.group, handler, nil), rheo.DrainResult{Finished: 30}, time.Minute)
	})
}

func TestDrainForgetsARefusalThatHasPassed(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		db := refuseFor(2 * time.Second)
		defer db.Close()
		b.append("bad", "succeeds")
		b.appendWithKey("key", "throttled")
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if d.ID == "bad" {
				return rheo.Reject(failIfNamedBad(ctx, d))
			}
			return inEmptyTx(db, func(context.Context, *rheo.Delivery) error {
				if d.ID == "throttled" {
					return rheo.Throttle(time.Hour)
				}
				return nil
			})(ctx, d)
		}
		want := rheo.DrainResult{Finished: 2, DeadLetters: 1, Failed: 1, Waiting: 1}
		b.expectDrain(rheo.NewConsumer(b.group, handler, nil), want, 15*time.Second)
	})
}

func TestDrainForgetsARefusedEventThatIsFinishedElsewhere(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		db := refuseFor(time.Hour)
		defer db.Close()
		b.appendWithKey("key", "e")
		done := make(chan struct{})
		go func() {
			defer close(done)
			b.expectDrain(rheo.NewConsumer(b.group, inEmptyTx(db, succeed), nil), rheo.DrainResult{}, time.Minute)
		}()
		b.pass(100 * time.Millisecond)
		_, err := b.group.GiveUpKey(b.t.Context(), "key")
		<-done
		b.must(err)
	})
}

func TestDrainKeepsTheDelayThatAHandlerAsksFor(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		db := refuseFor(time.Hour)
		defer db.Close()
		b.append("e")
		var calls atomic.Int64
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			calls.Add(1)
			return rheo.RetryAfter(time.Hour, inEmptyTx(db, succeed)(ctx, d))
		}
		result, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
		if err != nil || result.Failed != 1 || calls.Load() != 1 {
			b.t.Errorf("Drain returned %+v, %v after %d calls", result, err, calls.Load())
		}
	})
}
