package consumertest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
)

// appendRegularly adds a thousand events in this time.
func (b *testbed) appendRegularly(partitions int, most time.Duration) {
	for i := range 1000 {
		b.appendTo(i%partitions, fmt.Sprint("later", i))
		b.pass(most / 1000)
	}
}

// While a service is down, no event becomes a dead letter. Soon after the end, everything is done.
func TestOutages(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	type scene struct {
		partitions int
		config     rheo.GroupConfig
		more       bool // there are new events during the outage
		batches    bool
	}
	for name, s := range map[string]scene{
		"waiting events":                  {partitions: 1},
		"new events":                      {partitions: 4, more: true},
		"batches":                         {partitions: 4, more: true, batches: true},
		"ordered":                         {partitions: 8, config: inOrder, more: true},
		"ordered, one partition":          {partitions: 1, config: inOrder},
		"ordered, one partition, batches": {partitions: 1, config: inOrder, batches: true},
	} {
		for _, outage := range []time.Duration{15 * time.Second, 10 * time.Minute, 6 * time.Hour} {
			t.Run(fmt.Sprintf("%s/%v", name, outage), func(t *testing.T) {
				t.Parallel()
				if outage > time.Hour && (s.more || s.batches) { // the other scenes also last this long, with fewer calls
					tier.Long(t)
				}
				withConfig(t, s.partitions, s.config, func(b *testbed) {
					b.append(numbered("e", 100)...)
					end := time.Now().Add(outage)
					handle := func(context.Context, *rheo.Delivery) error {
						if time.Now().Before(end) {
							return errHandler
						}
						return nil
					}
					var run *running
					if s.batches {
						run = b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error { return handle(ctx, batch[0]) }, nil)
					} else {
						run = b.start(handle, nil)
					}
					if s.more {
						b.appendRegularly(s.partitions, outage)
					}
					b.pass(time.Until(end.Add(20 * time.Second)))
					run.stop()
					b.expectLag(0)
					expectEqual(t, "dead letters", b.deadLetters(), nil)
				})
			})
		}
	}
}

// A consumer says once that it pauses and why, and once that it goes on.
func TestPauseIsReported(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		b.append(numbered("e", 100)...)
		end := time.Now().Add(time.Minute)
		run := b.start(func(context.Context, *rheo.Delivery) error {
			if time.Now().Before(end) {
				return errHandler
			}
			return nil
		}, nil)
		b.pass(2 * time.Minute)
		run.stop()
		warnings := b.logs.at(slog.LevelWarn, "error")
		if len(warnings) != 1 || !strings.HasSuffix(warnings[0], ": "+errHandler.Error()) {
			t.Errorf("warnings: %v", warnings)
		}
		information := b.logs.at(slog.LevelInfo, "tries")
		if n := len(information); n > 3 || !strings.HasPrefix(information[n-1], "an event has succeeded, so the circuit breaker closes: ") {
			t.Errorf("information: %v", information)
		}
		expectEqual(t, "notices", o.noticesOf(observe.Paused, observe.Resumed), []string{"paused", "resumed"})
	})
}

// expectNoPause handles new events for two hours. Some of them fail.
func (b *testbed) expectNoPause(fails func(d *rheo.Delivery) bool, options *rheo.ConsumerOptions) {
	b.t.Helper()
	o := b.observe()
	run := b.start(func(_ context.Context, d *rheo.Delivery) error {
		if fails(d) {
			return errHandler
		}
		return nil
	}, options)
	b.appendRegularly(1, tier.Size(20*time.Minute, 2*time.Hour))
	run.stop()
	expectEqual(b.t, "notices", o.noticesOf(observe.Paused), nil)
}

// A consumer does not pause if only some events fail.
func TestNoPause(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, fails := range map[string]func(d *rheo.Delivery) bool{
		"30% fail":               func(*rheo.Delivery) bool { return rand.IntN(100) < 30 },
		"one type of five fails": func(d *rheo.Delivery) bool { return d.Sequence%5 == 0 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) { b.expectNoPause(fails, nil) })
		})
	}
	withGroup(t, func(b *testbed) {
		b.expectNoPause(func(*rheo.Delivery) bool { return true }, &rheo.ConsumerOptions{IgnoreOutages: true})
	})
}

// Many bad events in a row stop the others only for a short time. In the end they become dead letters.
func TestManyBadEvents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	bad := tier.Size(30, 500)
	for _, healthy := range tier.Size([]int{500}, []int{500, 0}) {
		withGroup(t, func(b *testbed) {
			b.append(numbered("bad", bad)...)
			if healthy > 0 {
				b.append(numbered("good", healthy)...)
			}
			seen := newCalls()
			run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
				b.pass(50 * time.Millisecond)
				if strings.HasPrefix(d.ID, "bad") {
					return errHandler
				}
				return nil
			}), nil)
			b.pass(5 * time.Minute)
			good := 0
			for _, c := range seen.list() {
				if strings.HasPrefix(c.id, "good") {
					good++
				}
			}
			if good != healthy {
				t.Errorf("%d of %d good events were handled after 5 minutes", good, healthy)
			}
			b.pass(20 * time.Hour) // the retries take up to 13 hours, and longer if nothing succeeds at all
			run.stop()
			b.expectLag(0)
			if n := b.info().DeadLetters; n != int64(bad) {
				t.Errorf("%d dead letters", n)
			}
		})
	}
}
