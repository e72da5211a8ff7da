package consumertest

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// A cron job gets no second chance until its next run, and its script may treat any failure as an alarm.
func TestDrainOutlastsBriefRefusals(t *testing.T) {
	tier.SlowWithRace(t)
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

// The first outage is over once its event gets a connection, whatever the handler then returns.
func TestDrainOutlastsASecondOutageAfterAnyOutcome(t *testing.T) {
	t.Parallel()
	for name, outcome := range map[string]error{"retry": rheo.RetryAfter(time.Hour, errHandler), "reject": rheo.Reject(errHandler)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
				first := refuseFor(300 * time.Millisecond)
				defer first.Close()
				second := refuseFor(22 * time.Second)
				defer second.Close()
				b.append("early", "late")
				start := time.Now()
				var isHandled atomic.Bool
				handler := func(ctx context.Context, d *rheo.Delivery) error {
					if d.ID == "early" {
						return inEmptyTx(first, func(context.Context, *rheo.Delivery) error { return outcome })(ctx, d)
					}
					passTime(20*time.Second - time.Since(start))
					err := inEmptyTx(second, succeed)(ctx, d)
					isHandled.Store(err == nil)
					return err
				}
				result, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
				if err != nil || !isHandled.Load() || result.Failed != 1 {
					b.t.Errorf("Drain returned %+v, %v", result, err)
				}
			})
		})
	}
}

func TestDrainEndsDuringALastingOutage(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		db := refuseFor(time.Hour)
		defer db.Close()
		b.appendKeys(3000, 3000)
		start := time.Now()
		result, err := rheo.NewConsumer(b.group, inEmptyTx(db, succeed), nil).Drain(b.t.Context())
		if err != nil || result.Waiting != 3000 || time.Since(start) > 30*time.Second {
			b.t.Errorf("Drain returned %+v, %v after %v", result, err, time.Since(start))
		}
	})
}

func TestDrainReportsAFailureThatFollowsARefusal(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{MinRetryDelay: time.Minute}, func(b *testbed) {
		db := refuseFor(time.Hour)
		defer db.Close()
		b.append("refused", "bad")
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if d.ID == "refused" {
				return inEmptyTx(db, succeed)(ctx, d)
			}
			b.pass(30 * time.Second)
			return failIfNamedBad(ctx, d)
		}
		b.expectDrain(rheo.NewConsumer(b.group, handler, nil), rheo.DrainResult{Failed: 2, Waiting: 2}, time.Minute)
	})
}

// The store is in the database that restarts, so the refused events can only be released once it is back.
func TestDrainOutlastsARestartOfItsStore(t *testing.T) {
	t.Parallel()
	for outage := time.Second; outage < 10*time.Second; outage += time.Second {
		t.Run(outage.String(), func(t *testing.T) {
			t.Parallel()
			withStore(t, plain, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
				b.appendKeys(30, 3)
				db := refuseFor(outage)
				defer db.Close()
				restart := sync.OnceFunc(func() {
					endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable))
					time.AfterFunc(outage, endOutage)
				})
				handler := func(ctx context.Context, d *rheo.Delivery) error {
					restart()
					return inEmptyTx(db, succeed)(ctx, d)
				}
				b.expectDrain(rheo.NewConsumer(b.group, handler, nil), rheo.DrainResult{Finished: 30}, time.Minute)
			})
		})
	}
}

// A call that returns before its transaction doesn't show that the database is back.
func TestDrainEndsAlthoughSomeCallsNeedNoConnection(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, outcome := range map[string]error{"failure": errHandler, "rejection": rheo.Reject(errHandler), "success": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
				db := refuseFor(time.Hour)
				defer db.Close()
				b.appendKeys(100, 100)
				var calls atomic.Int64
				handler := func(ctx context.Context, d *rheo.Delivery) error {
					if calls.Add(1)%50 == 0 {
						return outcome
					}
					return inEmptyTx(db, succeed)(ctx, d)
				}
				start := time.Now()
				_, err := rheo.NewConsumer(b.group, handler, &rheo.ConsumerOptions{IgnoreOutages: true}).Drain(b.t.Context())
				if err != nil || time.Since(start) > 20*time.Second {
					b.t.Errorf("Drain returned %v after %v", err, time.Since(start))
				}
			})
		})
	}
}

func TestDrainReportsARefusalWhoseRetryIsThrottled(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		db := refuseFor(time.Hour)
		defer db.Close()
		b.appendWithKey("key", "e")
		var calls atomic.Int64
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if calls.Add(1) > 1 {
				return rheo.Throttle(time.Hour)
			}
			return inEmptyTx(db, succeed)(ctx, d)
		}
		result, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
		if err != nil || result.Failed != 1 || !strings.Contains(result.LastError, "connection refused") {
			b.t.Errorf("Drain returned %+v, %v", result, err)
		}
	})
}

// The only event that the first outage affects has expired by its retry, so it never gets a connection.
func TestDrainOutlastsASecondOutageAfterAnEventExpires(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{Ordering: rheo.OrderingPartition}, func(b *testbed) {
		first := refuseFor(300 * time.Millisecond)
		defer first.Close()
		second := refuseFor(22 * time.Second)
		defer second.Close()
		b.append("expires", "late")
		start := time.Now()
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			switch {
			case d.ID == "late":
				passTime(20*time.Second - time.Since(start))
				return inEmptyTx(second, succeed)(ctx, d)
			case time.Since(start) > 200*time.Millisecond:
				return nil
			}
			return inEmptyTx(first, succeed)(ctx, d)
		}
		b.expectDrain(rheo.NewConsumer(b.group, handler, nil), rheo.DrainResult{Finished: 2}, time.Minute)
	})
}

// Only the head of the queue is ever refused, and each head expires before the drain stops waiting for it.
func TestDrainEndsAlthoughRefusedEventsKeepExpiring(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		db := refuseFor(time.Hour)
		defer db.Close()
		b.appendKeys(100, 1)
		start := time.Now()
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			lifetime := time.Duration(d.Sequence) * 2 * time.Second
			if time.Since(start) > lifetime {
				return nil
			}
			return inEmptyTx(db, succeed)(ctx, d)
		}
		result, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
		if err != nil || result.Failed != 1 || time.Since(start) > 20*time.Second {
			b.t.Errorf("Drain returned %+v, %v after %v", result, err, time.Since(start))
		}
	})
}

func TestDrainOutlastsARestartWhileAnotherDatabaseStaysDown(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		down := refuseFor(time.Hour)
		defer down.Close()
		healthy := sql.OpenDB(emptyDatabase{})
		defer healthy.Close()
		restarting := refuseFor(26 * time.Second) // first used after about 20 seconds
		defer restarting.Close()
		b.appendKeys(30, 1)
		b.appendWithKey("other tenant", "refused")
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			switch {
			case d.ID == "refused":
				return inEmptyTx(down, succeed)(ctx, d)
			case d.Sequence > 20:
				return inEmptyTx(restarting, succeed)(ctx, d)
			}
			passTime(time.Second)
			return inEmptyTx(healthy, succeed)(ctx, d)
		}
		start := time.Now()
		result, err := rheo.NewConsumer(b.group, handler, &rheo.ConsumerOptions{IgnoreOutages: true}).Drain(b.t.Context())
		if err != nil || result.Finished != 30 || result.Failed != 1 || time.Since(start) > time.Minute {
			b.t.Errorf("Drain returned %+v, %v after %v", result, err, time.Since(start))
		}
	})
}

func TestDrainStopsWaitingForADatabaseThatStaysDown(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		down := refuseFor(time.Hour)
		defer down.Close()
		healthy := sql.OpenDB(emptyDatabase{})
		defer healthy.Close()
		b.appendKeys(30, 1)
		b.appendWithKey("other tenant", "refused")
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if d.ID == "refused" {
				return inEmptyTx(down, succeed)(ctx, d)
			}
			passTime(time.Second)
			return inEmptyTx(healthy, succeed)(ctx, d)
		}
		start := time.Now()
		result, err := rheo.NewConsumer(b.group, handler, &rheo.ConsumerOptions{IgnoreOutages: true}).Drain(b.t.Context())
		if err != nil || result.Finished != 30 || time.Since(start) > 35*time.Second {
			b.t.Errorf("Drain returned %+v, %v after %v", result, err, time.Since(start))
		}
	})
}

// The events that have been refused for the longest get no connection while the database is briefly up.
func TestDrainOutlastsRepeatedRestarts(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		down := refuseFor(time.Hour)
		defer down.Close()
		healthy := sql.OpenDB(emptyDatabase{})
		defer healthy.Close()
		b.appendKeys(60, 60)
		start := time.Now()
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			if time.Since(start)%(7*time.Second) < 4*time.Second {
				return inEmptyTx(down, succeed)(ctx, d)
			}
			passTime(time.Second)
			return inEmptyTx(healthy, succeed)(ctx, d)
		}
		consumer := rheo.NewConsumer(b.group, handler, &rheo.ConsumerOptions{IgnoreOutages: true, Concurrency: 2})
		b.expectDrain(consumer, rheo.DrainResult{Finished: 60}, 3*time.Minute)
	})
}
