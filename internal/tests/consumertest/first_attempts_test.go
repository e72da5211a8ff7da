package consumertest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// In these tests every event has its own key, so only a success can show that the failures are not an outage.

func (b *testbed) appendWithOwnKeys(prefix string, n int) {
	b.t.Helper()
	b.appendEach(prefix, n, withKeys(prefix, n))
}

// passUntil lets time pass until the count is reached, and fails the test if that takes longer than limit.
func (b *testbed) passUntil(count *atomic.Int64, want int, limit time.Duration) {
	b.t.Helper()
	end := time.Now().Add(limit)
	for count.Load() < int64(want) && time.Now().Before(end) {
		b.pass(time.Second)
	}
	if n := count.Load(); n < int64(want) {
		b.t.Errorf("%d of %d events have succeeded after %v", n, want, limit)
	}
}

func TestHealthyEventsBetweenFailingOnes(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, test := range map[string]struct {
		before, healthy, after int
		processes              int
		ordering               rheo.Ordering
		restarts               bool
		limit                  time.Duration
	}{
		"a third":           {300, 300, 300, 1, rheo.OrderingNone, false, time.Minute},
		"ordered":           {300, 300, 300, 3, rheo.OrderingKey, false, time.Minute},
		"after a restart":   {300, 300, 300, 1, rheo.OrderingKey, true, time.Minute},
		"a few":             {2000, 100, 700, 1, rheo.OrderingNone, false, 3 * time.Minute},
		"several processes": {2000, 100, 700, 3, rheo.OrderingNone, false, 3 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, rheo.GroupConfig{Ordering: test.ordering}, func(b *testbed) {
				b.appendWithOwnKeys("bad-a", test.before)
				b.appendWithOwnKeys("good", test.healthy)
				b.appendWithOwnKeys("bad-b", test.after)
				c := new(customers)
				c.isDown.Store(true)
				if test.restarts {
					stop := b.startProcesses(1, c.handle, nil)
					b.pass(time.Second)
					stop()
				}
				defer b.startProcesses(test.processes, c.handle, nil)()
				b.passUntil(&c.good, test.healthy, test.limit)
			})
		})
	}
}

func TestEventsThatFailOnce(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		const events, callTime, handlers = 5000, 20 * time.Millisecond, 10
		b.appendWithOwnKeys("e", events)
		var done atomic.Int64
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			passTime(callTime)
			if d.Attempt == 1 {
				return errHandler
			}
			done.Add(1)
			return nil
		}, nil)
		defer run.stop()
		const plainPool = 2 * events * callTime / handlers
		b.passUntil(&done, events, plainPool+15*time.Second)
	})
}

// The success that ends one outage says nothing about the events of the next.
func TestSecondOutageGetsFewCalls(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendWithOwnKeys("bad-first", 100)
		c, run := b.startCustomers()
		defer run.stop()
		b.pass(10 * time.Second)
		c.isDown.Store(false)
		b.pass(20 * time.Second)
		b.expectLag(0)

		c.isDown.Store(true)
		c.failed.Store(0)
		for i := range 60 {
			b.appendWithOwnKeys(fmt.Sprint("bad", i, "-"), 10)
			b.pass(time.Second)
		}
		if n := c.failed.Load(); n > 2*60 {
			t.Errorf("%d calls have failed in a minute", n)
		}
	})
}

// A service goes down again while its deferred events are getting their only attempt. Another type keeps succeeding.
func TestRelapseSparesLastAttempt(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		b.appendWithOwnKeys("bad", 1000)
		var succeeding atomic.Int64 // how many more calls work
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			passTime(20 * time.Millisecond)
			if d.Type == "other" || succeeding.Add(-1) >= 0 {
				return nil
			}
			return errHandler
		}, nil)
		defer run.stop()
		b.pass(20 * time.Second)
		before := b.info().DeadLetters
		succeeding.Store(50)
		for i := range 200 {
			b.appendEach(fmt.Sprint("other", i, "-"), 1, func(int) rheo.Event { return rheo.Event{Type: "other"} })
			b.pass(100 * time.Millisecond)
		}
		if n := b.info().DeadLetters - before; n > 50 {
			t.Errorf("the relapse has made %d dead letters", n)
		}
	})
}

// The service is down, but the handler doesn't need it for every fiftieth event. Those successes give all events their
// first attempt, and must cost nothing more.
func TestSuccessesWithoutServiceReleaseNoRetries(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const events, skipped, outage = 1000, 20, 5 * time.Minute
	for name, test := range map[string]struct {
		config rheo.GroupConfig
		types  int
		err    error
	}{
		"defaults":            {rheo.GroupConfig{}, 1, errHandler},
		"one attempt":         {rheo.GroupConfig{MaxAttempts: 1}, 1, errHandler},
		"two attempts":        {rheo.GroupConfig{MaxAttempts: 2}, 1, errHandler},
		"three attempts":      {rheo.GroupConfig{MaxAttempts: 3}, 1, errHandler},
		"ordered":             {rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingKey}, 1, errHandler},
		"many types":          {rheo.GroupConfig{MaxAttempts: 3}, 30, errHandler},
		"the handler's delay": {rheo.GroupConfig{}, 1, rheo.RetryAfter(time.Second, errHandler)},
		"a long delay":        {rheo.GroupConfig{}, 1, rheo.RetryAfter(200*time.Second, errHandler)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, test.config, func(b *testbed) {
				b.appendEach("e", events, func(i int) rheo.Event {
					return rheo.Event{Key: fmt.Sprint(i), Type: fmt.Sprint("t", i%test.types)}
				})
				recoversAt := time.Now().Add(outage)
				var failed, done atomic.Int64
				run := b.start(func(_ context.Context, d *rheo.Delivery) error {
					if d.Sequence%(events/skipped) == 0 {
						return nil
					}
					passTime(20 * time.Millisecond)
					if time.Now().Before(recoversAt) {
						failed.Add(1)
						return test.err
					}
					done.Add(1)
					return nil
				}, nil)
				defer run.stop()
				b.pass(outage)
				if n, most := failed.Load(), events+int64(outage.Seconds()); n > most {
					t.Errorf("%d calls have failed, want at most %d", n, most)
				}
				dead := int(b.info().DeadLetters)
				if dead > 40 { // the calls that had started before the circuit first opened
					t.Errorf("the outage has made %d dead letters", dead)
				}
				b.passUntil(&done, events-skipped-dead, 4*time.Minute)
			})
		})
	}
}

// A burst of mostly bad events blocks nearly every key, so hardly any healthy event can show that the service is up.
func TestBadEventsFreeTheirKeys(t *testing.T) {
	t.Parallel()
	for _, attempts := range []int{1, 3} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: attempts}, func(b *testbed) {
			const keys = 100
			b.appendEach("burst", keys, func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(i), Type: "burst"} })
			var later atomic.Int64
			run := b.start(func(_ context.Context, d *rheo.Delivery) error {
				passTime(20 * time.Millisecond)
				switch {
				case d.Type == "later":
					later.Add(1)
				case d.Sequence%25 != 0:
					return errHandler
				}
				return nil
			}, nil)
			defer run.stop()
			b.pass(10 * time.Second)
			b.appendEach("later", keys, func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(i), Type: "later"} })
			b.passUntil(&later, keys, 10*time.Minute)
		})
	}
}
