package consumertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

func lettersOf(ids ...string) (letters []string) {
	for _, id := range ids {
		letters = append(letters, id+": "+ledger.ReasonProcessEnded)
	}
	return letters
}

// An event that ends its process becomes a dead letter after four crashes, and no other event does.
func TestGuiltyEvents(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		config  rheo.GroupConfig
		options rheo.ConsumerOptions
		guilty  []string
		most    int // crashes
	}{
		"one":             {guilty: []string{"e70"}, most: 4},
		"one, 4 handlers": {options: rheo.ConsumerOptions{Concurrency: 4}, guilty: []string{"e1"}, most: 4},
		"one, 1 handler":  {options: rheo.ConsumerOptions{Concurrency: 1}, guilty: []string{"e200"}, most: 4},
		"five":            {guilty: []string{"e1", "e2", "e77", "e80", "e199"}, most: 20},
		"ordered":         {config: inOrder, guilty: []string{"e20", "e21"}, most: 8},
		"one attempt":     {config: rheo.GroupConfig{MaxAttempts: 1}, guilty: []string{"e100"}, most: 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, test.config, func(b *testbed) {
				b.append(numbered("e", 200)...)
				crashes := b.supervise(func(p *process) {
					p.consume("group", p.crashOn(10*time.Millisecond, test.guilty...), &test.options)
				})
				if crashes < 4 || crashes > test.most {
					t.Errorf("%d crashes", crashes)
				}
				expectEqual(t, "dead letters", b.deadLetters(), lettersOf(test.guilty...))
			})
		})
	}
}

// If the guilty event belongs to one group of a process, the others have no dead letters.
func TestGuiltyEventOfAnotherGroup(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		another, err := b.direct.Stream().EnsureGroup(t.Context(), "another", nil)
		b.must(err)
		b.append(numbered("e", 200)...)
		crashes := b.supervise(func(p *process) {
			p.consume("group", p.crashOn(10*time.Millisecond), nil)
			p.consume("another", p.crashOn(30*time.Millisecond, "e50"), nil)
		})
		if crashes != 4 {
			t.Errorf("%d crashes", crashes)
		}
		expectEqual(t, "dead letters of the innocent group", b.deadLetters(), nil)
		b.direct = another
		expectEqual(t, "dead letters of the other group", b.deadLetters(), lettersOf("e50"))
	})
}

// Two processes share the events, and both are started again after each crash.
func TestGuiltyEventsOfTwoProcesses(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		guilty := []string{"e3", "e50", "e120"}
		b.append(numbered("e", 200)...)
		var crashes [2]int
		var supervisors sync.WaitGroup
		for i := range crashes {
			supervisors.Go(func() {
				crashes[i] = b.supervise(func(p *process) { p.consume("group", p.crashOn(100*time.Millisecond, guilty...), nil) })
			})
		}
		supervisors.Wait()
		if sum := crashes[0] + crashes[1]; sum < 4 || sum > 4*len(guilty) {
			t.Errorf("%v crashes", crashes)
		}
		expectEqual(t, "dead letters", b.deadLetters(), lettersOf(guilty...))
	})
}

// A process that is killed with thousands of leases costs no event an attempt, and others go on when the leases have ended.
func TestKilledProcess(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, config := range []rheo.GroupConfig{{}, {MaxAttempts: 1}} {
		for kills := 1; kills <= 2; kills++ {
			withConfig(t, 4, config, func(b *testbed) {
				for partition := range 4 {
					b.appendTo(partition, numbered(fmt.Sprint("p", partition, "-"), 1250)...)
				}
				for range kills {
					if n := len(b.fetch(store.MaxBatch)); n != 5000 {
						t.Fatalf("%d leases", n)
					}
					b.pass(30 * time.Second) // the leases of the test
				}
				start := time.Now()
				p := b.newProcess(func(p *process) { p.consume("group", p.crashOn(time.Millisecond), nil) })
				b.waitForEnd(p)
				if took := time.Since(start); took > 16*time.Second {
					t.Errorf("after %d kills, the rest took %v", kills, took)
				}
				p.stop()
				expectEqual(t, "dead letters", b.deadLetters(), nil)
			})
		}
	}
}

// makeSuspects leases the first events twice and lets the leases end. The second ones end after the time that it returns.
func (b *testbed) makeSuspects(group string, events int) (left time.Duration) {
	b.t.Helper()
	const second = 30 * time.Second
	for _, duration := range []time.Duration{time.Second, second} {
		deliveries, _, err := b.inner.Fetch(b.t.Context(), store.FetchRequest{
			Stream: "stream", Group: group, Consumer: "killed", Max: events, LeaseDuration: duration,
		})
		b.must(err)
		if len(deliveries) != events {
			b.t.Fatalf("%d leases", len(deliveries))
		}
		b.pass(time.Second)
	}
	return second - time.Second
}

// A suspect begins soon, also if the process always has something else to do and one of its handlers hangs.
func TestSuspectOfBusyProcess(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("suspect")
		left := b.makeSuspects("group", 1)
		b.append("hangs")
		b.append(numbered("e", 1000)...)
		seen := newCalls()
		run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
			if d.ID == "hangs" {
				<-ctx.Done()
				return ctx.Err()
			}
			b.pass(time.Second)
			return nil
		}), nil)
		b.pass(10 * time.Minute)
		run.stop()
		all := seen.list()
		i := slices.IndexFunc(all, func(c call) bool { return c.id == "suspect" })
		if i < 0 || !isWithin(all[i].at-left, 0, 12*time.Second) {
			t.Errorf("the suspect was due after %v: %v", left, all[max(i, 0)])
		}
	})
}

// While a suspect is handled, the process handles nothing else, in no group. That also holds if two groups have suspects.
func TestSuspectsComeAlone(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		_, err := b.direct.Stream().EnsureGroup(t.Context(), "another", nil)
		b.must(err)
		b.append(numbered("s", 5)...)
		b.makeSuspects("another", 5)
		b.makeSuspects("group", 5)
		b.append(numbered("e", 4000)...)
		seen := newCalls()
		handler := seen.of(func(_ context.Context, d *rheo.Delivery) error {
			b.pass(100 * time.Millisecond)
			if isSuspect := strings.HasPrefix(d.ID, "s"); isSuspect != d.Lease.Alone || isSuspect && seen.workingNow() > 1 {
				t.Errorf("%s: alone %v, %d handlers work", d.ID, d.Lease.Alone, seen.workingNow())
			}
			return nil
		})
		p := b.newProcess(func(p *process) {
			p.consume("group", handler, nil)
			p.consume("another", handler, nil)
		})
		b.waitForEnd(p)
		p.stop()
		if n := len(seen.list()); n != 8010 {
			t.Errorf("%d calls", n)
		}
	})
}

// A suspect that takes longer than a minute no longer keeps its process from other work. If the process ends then, the suspect gets one
// strike, as all others do.
func TestSlowSuspect(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("suspect")
		b.pass(b.makeSuspects("group", 1))
		b.append(numbered("e", 20)...)
		seen := newCalls()
		run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
			if d.ID == "suspect" {
				b.pass(5 * time.Minute)
			}
			return nil
		}), nil)
		b.pass(59 * time.Second)
		expectEqual(t, "handled within a minute", seen.events(), []string{"suspect/1"})
		b.pass(2 * time.Second)
		if n := len(seen.events()); n != 21 {
			t.Errorf("%d events were handled after a minute", n)
		}
		b.pass(10 * time.Second) // until the lease has been renewed again
		for _, c := range b.store.Calls(faultstore.Renew) {
			if after := c.At.Sub(seen.start); after != time.Minute && c.Leases[0].Alone != (after < time.Minute) {
				t.Errorf("after %v: renewed with Alone %v", after, c.Leases[0].Alone)
			}
		}
		b.pass(5 * time.Minute)
		run.stop()
		b.expectLag(0)
	})
}

// Receive returns a suspect without other events, and waits until the process has made room.
func TestReceiveSuspects(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("s", 3)...)
		b.pass(b.makeSuspects("group", 3))
		b.append(numbered("e", 5)...)
		r := b.receiver(nil)
		for i := range 3 {
			events := r.receive(100)
			expectEqual(t, "received", idsOf(events), numbered("s", 3)[i:i+1])
			b.pass(20 * time.Second)
			r.acknowledge(events...)
			b.pass(time.Hour) // the caller has something else to do
		}
		expectEqual(t, "received", idsOf(r.receive(100)), numbered("e", 5))
		r.close()
	})
}

// A suspect is a batch of one.
func TestSuspectsInBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("s", 3)...)
		b.pass(b.makeSuspects("group", 3))
		b.append(numbered("e", 5)...)
		seen := newBatchCalls()
		run := b.startBatches(seen.of(nil), &rheo.ConsumerOptions{BatchSize: 5, BatchWait: time.Minute})
		b.pass(time.Second)
		run.stop()
		expectEqual(t, "batches", seen.list(), []string{"s1 after 0s", "s2 after 0s", "s3 after 0s", "e1,e2,e3,e4,e5 after 0s"})
	})
}

// A process with many slow suspects does its other work most of the time.
func TestSuspectsTakeTurnsWithOtherWork(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("s", 30)...)
		b.pass(b.makeSuspects("group", 30))
		b.append(numbered("e", 1000)...)
		seen := newCalls()
		run := b.start(seen.of(func(context.Context, *rheo.Delivery) error {
			b.pass(time.Second)
			return nil
		}), nil)
		b.pass(30 * time.Second)
		others := len(slices.DeleteFunc(seen.events(), func(id string) bool { return id[0] == 's' }))
		if suspects := len(seen.list()) - others; others < 150 || suspects < 4 {
			t.Errorf("%d suspects and %d of 300 possible other events in 30 s", suspects, others)
		}
		b.pass(3 * time.Minute)
		run.stop()
		b.expectLag(0)
	})
}

// Two processes find slow suspects at the same time. One of them always goes on with the other events.
func TestSuspectsDoNotStopAllProcesses(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		_, err := b.direct.Stream().EnsureGroup(t.Context(), "another", nil)
		b.must(err)
		b.append(numbered("s", 4)...)
		b.makeSuspects("another", 4)
		b.pass(b.makeSuspects("group", 4))
		b.append(numbered("e", 600)...)
		seen := newCalls()
		handler := seen.of(func(_ context.Context, d *rheo.Delivery) error {
			if d.ID[0] == 's' {
				b.pass(5 * time.Second)
			}
			b.pass(500 * time.Millisecond)
			return nil
		})
		options := &rheo.ConsumerOptions{Concurrency: 2}
		first := b.newProcess(func(p *process) { p.consume("group", handler, options) })
		second := b.newProcess(func(p *process) { p.consume("another", handler, options) })
		b.pass(time.Millisecond) // each has found suspects in another group
		first.consume("another", handler, options)
		second.consume("group", handler, options)
		b.waitForEnd(first)
		first.stop()
		second.stop()
		var last, lastSuspect time.Duration
		for _, c := range seen.list() {
			if c.id[0] == 's' {
				lastSuspect = c.at
				continue
			}
			if c.at-last > 2*time.Second {
				t.Errorf("no process began another event from %v to %v", last, c.at)
			}
			last = c.at
		}
		if lastSuspect > 2*time.Minute {
			t.Errorf("the last suspect began after %v", lastSuspect)
		}
	})
}

// Another process holds its leases for an hour. A busy process yields to it for a minute, and then handles slow suspects alone.
func TestSuspectBesideSlowProcess(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("s", 40)...)
		left := b.makeSuspects("group", 40)
		b.append("held")
		_, _, err := b.inner.Fetch(t.Context(), store.FetchRequest{Stream: "stream", Group: "group", Consumer: "slow", Max: 1, LeaseDuration: time.Hour})
		b.must(err)
		b.pass(left)
		b.append(numbered("e", 2000)...)
		seen := newCalls()
		var alone atomic.Int64
		run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
			isOnly, calls := d.ID[0] == 's' && seen.workingNow() == 1, len(seen.list())
			b.pass(2 * time.Second)
			if isOnly && len(seen.list()) == calls {
				alone.Add(1)
				if after := time.Since(seen.start); after < time.Minute {
					t.Errorf("the process has not yielded after %v", after)
				}
			}
			return nil
		}), nil)
		b.pass(90 * time.Second)
		run.stop()
		if alone.Load() == 0 {
			t.Error("no suspect was alone")
		}
	})
}
