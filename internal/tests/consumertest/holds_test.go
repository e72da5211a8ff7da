package consumertest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
)

// appendEach appends n events with IDs that begin with the prefix.
func (b *testbed) appendEach(prefix string, n int, event func(i int) rheo.Event) {
	b.t.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = event(i)
		events[i].ID = fmt.Sprint(prefix, i)
	}
	_, err := b.direct.Stream().Append(b.t.Context(), events...)
	b.must(err)
}

func withKeys(name string, keys int) func(int) rheo.Event {
	return func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(name, i%keys), Type: "any"} }
}

// customers fails the events whose ID begins with "bad" while isDown is true.
type customers struct {
	isDown       atomic.Bool
	failed, good atomic.Int64
}

func (c *customers) handle(_ context.Context, d *rheo.Delivery) error {
	passTime(20 * time.Millisecond)
	switch {
	case !strings.HasPrefix(d.ID, "bad"):
		c.good.Add(1)
	case c.isDown.Load():
		c.failed.Add(1)
		return errHandler
	}
	return nil
}

func (b *testbed) startCustomers() (*customers, *running) {
	c := new(customers)
	c.isDown.Store(true)
	return c, b.start(c.handle, nil)
}

func (b *testbed) waitForWarnings(n int) {
	b.t.Helper()
	for range 1000 {
		if len(b.logs.at(slog.LevelWarn, "key")) >= n {
			return
		}
		b.pass(time.Second)
	}
	b.t.Errorf("fewer than %d warnings", n)
}

// Some keys or one type fail. The others go on, and the failing ones cost few calls. Soon after the end, everything is done.
func TestFailingKeyOrTypeIsHeld(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, scene := range map[string]struct {
		bad   func(int) rheo.Event
		holds int
		calls int64 // that may fail; each key can use 20 first attempts before its own circuit opens
	}{
		"one key":            {withKeys("down", 1), 1, 350},
		"ten keys":           {withKeys("down", 10), 10, 400},
		"one after the next": {func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint("down", i/500)} }, 3, 350},
		"one type":           {func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(i), Type: "down"} }, 1, 350},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
				o := b.observe()
				b.appendEach("bad", 1500, scene.bad)
				b.appendEach("good", 20, withKeys("up", 20))
				c := new(customers)
				c.isDown.Store(true)
				run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
					// If calls ended at the same instant, Go's scheduler would decide how many begin before a circuit opens.
					passTime(time.Duration(2*d.Sequence + int64(d.Partition)))
					return c.handle(ctx, d)
				}, nil)
				b.pass(2 * time.Second)
				if n := c.good.Load(); n != 20 {
					t.Errorf("%d of 20 healthy events were handled", n)
				}
				b.pass(3 * time.Minute)
				if n := c.failed.Load(); n > scene.calls {
					t.Errorf("%d calls have failed", n)
				}
				b.waitForWarnings(scene.holds) // a key is named after 20 failures, and chance decides which keys are probed
				c.isDown.Store(false)
				b.pass(50 * time.Second)
				run.stop()
				b.expectLag(0)
				expectEqual(t, "dead letters", b.deadLetters(), nil)
				expectEqual(t, "notices", o.noticesOf(observe.Paused), nil)
				if warnings := b.logs.at(slog.LevelWarn, "key"); len(warnings) != scene.holds {
					t.Errorf("warnings: %v", warnings)
				}
			})
		})
	}
}

// While the group has only the failing key, that is an outage. It ends when another key gets an event.
func TestPauseBecomesHold(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		b.appendEach("bad", 3000, withKeys("down", 1))
		c, run := b.startCustomers()
		b.pass(time.Minute)
		expectEqual(t, "notices", o.noticesOf(observe.Paused, observe.Resumed), []string{"paused"})
		b.appendEach("good", 1, withKeys("up", 1))
		b.pass(3 * time.Second)
		if c.good.Load() != 1 {
			t.Error("the healthy event was not handled")
		}
		run.stop()
		expectEqual(t, "notices", o.noticesOf(observe.Paused, observe.Resumed), []string{"paused", "resumed"})
	})
}

// A key is held although others succeed in between. If it never works again, its events become dead letters.
func TestKeyThatIsGone(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 3}, func(b *testbed) {
		b.timing.PollInterval = time.Minute
		c, run := b.startCustomers()
		for i := range 100 {
			b.appendEach(fmt.Sprint("bad", i, "-"), 10, withKeys("down", 1))
			b.appendEach(fmt.Sprint("good", i, "-"), 1, withKeys("up", 1))
			b.pass(time.Second)
		}
		if failed, good := c.failed.Load(), c.good.Load(); failed > 150 || good != 100 {
			t.Errorf("%d calls have failed, and %d of 100 healthy events were handled", failed, good)
		}
		for i := range 70 {
			b.pass(time.Minute)
			b.appendEach(fmt.Sprint("later", i, "-"), 1, withKeys("up", 1))
		}
		run.stop()
		if n := b.info().DeadLetters; n != 1000 {
			t.Errorf("%d dead letters", n)
		}
	})
}

// If everything fails and there are only a few keys, the events still do not become dead letters.
func TestOutageWithFewKeys(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, good := range []int{0, 1} { // events that succeed before a hold ends
		withGroup(t, func(b *testbed) {
			b.timing.PollInterval = time.Minute
			b.appendEach("bad", 100, func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(i / 30)} })
			c, run := b.startCustomers()
			b.pass(time.Hour)
			c.isDown.Store(false)
			b.appendEach("good", good, withKeys("up", 1))
			b.pass(time.Minute)
			run.stop()
			b.expectLag(0)
			expectEqual(t, "dead letters", b.deadLetters(), nil)
		})
	}
}

// Neither the tries nor the end of a pause or a hold make an event due for which the handler has asked for a delay.
func TestAskedDelayIsKept(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, bad := range map[string]func(int) rheo.Event{"pause": func(int) rheo.Event { return rheo.Event{} }, "hold": withKeys("down", 1)} {
		withGroup(t, func(b *testbed) {
			c, seen := new(customers), newCalls()
			c.isDown.Store(true)
			run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
				if strings.HasPrefix(d.ID, "quota") {
					return rheo.RetryAfter(time.Hour, errHandler)
				}
				return c.handle(ctx, d)
			}), nil)
			b.appendEach("quota", 5, bad)
			b.pass(time.Second)
			b.appendEach("bad", 30, bad)
			b.appendEach("good", map[string]int{"hold": 1}[name], withKeys("up", 1))
			b.pass(20 * time.Minute)
			c.isDown.Store(false)
			b.pass(time.Minute)
			run.stop()
			asked := slices.DeleteFunc(seen.events(), func(id string) bool { return !strings.HasPrefix(id, "quota") })
			if left := b.info().Unfinished; len(asked) != 5 || left != 5 {
				t.Errorf("%s: calls %v, %d events are left", name, asked, left)
			}
		})
	}
}

// An outage begins while many events are held. The consumer finds events to try behind them.
func TestOutageDuringHold(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("bad", 3000, withKeys("down", 1))
		b.appendEach("good", 1, withKeys("up", 1))
		c, isAllDown := new(customers), new(atomic.Bool)
		c.isDown.Store(true)
		run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
			if isAllDown.Load() {
				return errHandler
			}
			return c.handle(ctx, d)
		}, nil)
		b.pass(5 * time.Second)
		isAllDown.Store(true)
		b.appendEach("later", 100, withKeys("up", 100))
		b.pass(time.Minute)
		isAllDown.Store(false)
		b.pass(20 * time.Second)
		run.stop()
		if n := c.good.Load(); n != 101 {
			t.Errorf("%d of 101 healthy events were handled", n)
		}
	})
}
