package breaker

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
)

// deferAll defers n such events, and returns their delays in ascending order.
func (c *testConsumer) deferAll(n int, e event) (delays []time.Duration) {
	c.deferred = nil
	c.queue(repeat(n, e)...)
	c.stepWith(Status{IsIsolating: true})
	for _, s := range c.deferred {
		delays = append(delays, s.Decision.Delay)
	}
	slices.Sort(delays)
	return delays
}

func TestDelaysAreSpreadByBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		key      string
		progress Progress
		spread   time.Duration
		distinct int // of 800 delays, at least
	}{
		"no backlog":                {"down", Progress{}, 4 * time.Second, 700},
		"one probe per event":       {"down", Progress{Waiting: 100}, 140 * time.Second, 700},
		"at most half an hour":      {"down", Progress{Waiting: 100_000}, 30 * time.Minute, 50},
		"at most 300 per second":    {"down", Progress{Waiting: 1_080_000}, 2 * time.Hour, 50},
		"as fast as slow calls end": {"slow", Progress{Waiting: 100}, 20 * time.Second, 700},
		"in all processes":          {"slow", Progress{Waiting: 100, InFlight: 40}, 5 * time.Second, 700},
		"but no slower than probes": {"very slow", Progress{Waiting: 100}, 140 * time.Second, 700},
	} {
		withConsumer(t, func(c *testConsumer) {
			c.open(event{key: "down"})
			for range 2 {
				c.slowDown("slow", 2*time.Second)
				c.slowDown("very slow", time.Minute)
			}
			test.progress.Peers = 1
			c.poll(test.progress)
			delays := c.deferAll(800, event{key: test.key, deferred: true})
			expectWithin(t, name+": shortest delay", delays[0], time.Second, time.Minute)
			expectWithin(t, name+": longest delay", delays[len(delays)-1]-time.Second, test.spread*6/10, test.spread)
			// In a large backlog, neighbours share a delay so that the store can keep them in one row.
			expectWithin(t, name+": distinct delays", len(slices.Compact(delays)), test.distinct, 2*test.distinct)
		})
	}
}

func TestSlowEventsComeBackInOrder(t *testing.T) {
	for takes, gap := range map[time.Duration]time.Duration{2 * time.Second: 180 * time.Millisecond, time.Minute: probeInterval} {
		withConsumer(t, func(c *testConsumer) {
			c.slowDown("slow", takes)
			c.slowDown("slow", takes)
			c.poll(Progress{Waiting: 30_000})
			for range 2 { // a pass empties the line
				c.deferAll(100, event{key: "slow", deferred: true})
				expect(t, "deferrals", len(c.deferred), 100)
				for i, s := range c.deferred {
					expect(t, "sequence", s.Lease.Event.Sequence, c.deferred[0].Lease.Event.Sequence+int64(i))
					expect(t, "delay", s.Decision.Delay, minDelay+time.Duration(i+1)*gap)
				}
				c.backlog.beginPass(time.Now())
			}
		})
	}
}

func TestDeferralWithoutConcurrencySlots(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.slowDown("slow", time.Second)
		c.handlers = 0 // other processes have all of MaxConcurrent
		expect(t, "deferrals", len(c.deferAll(1, event{key: "slow"})), 1)
	})
}

// A poll is up to 30 seconds old, and doesn't count the events that a wake-up has made due.
func TestBacklogIsEstimatedBetweenPolls(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.open(event{key: "down"})
		c.poll(Progress{Waiting: 5})
		c.deferAll(10, event{key: "down"})
		c.deferAll(100, event{key: "down", deferred: true})
		expect(t, "after 10 new events", c.backlog.count(), 15)
		c.deferAll(50, event{key: "down", woken: true})
		expect(t, "after 50 woken events", c.backlog.count(), 50)
		passTime(2 * time.Second)
		c.deferAll(30, event{key: "down", woken: true})
		expect(t, "after another wake-up", c.backlog.count(), 30)
		c.storeErr = errkind.ErrUnavailable
		c.poll(Progress{})
		expect(t, "after a failed poll", c.backlog.count(), 30)
		c.storeErr = nil
		c.poll(Progress{Waiting: 7})
		expect(t, "after a poll", c.backlog.count(), 7)
	})
}

func TestPollsOfGroup(t *testing.T) {
	for name, test := range map[string]struct {
		play func(c *testConsumer)
		want int
	}{
		"nothing is deferred":         {func(c *testConsumer) { c.slowDown("slow", time.Second) }, 0},
		"a deferred event is fetched": {func(c *testConsumer) { c.queue(event{deferred: true}) }, 6},
		"a slow failure is deferred":  {func(c *testConsumer) { c.call(event{}, time.Second, failure) }, 6},
		"a deferral outside an incident": {func(c *testConsumer) {
			c.group.Failed = 20
			c.call(event{}, 0, lateFailure)
			c.queue(event{})
		}, 0},
		"everything fails": {func(c *testConsumer) { c.failAll(event{}) }, 36},
	} {
		withConsumer(t, func(c *testConsumer) {
			test.play(c)
			c.idle(4 * time.Minute)
			expect(t, name, c.polls, test.want)
		})
	}
}

// Wherever 100 healthy events lie in a backlog, one of them is due within three minutes.
func TestEarlyDelaysSampleWholeBacklog(t *testing.T) {
	const events, run = 6000, 100
	l := backlog{polled: Progress{Waiting: events}, fraction: 0.5}
	gap := 0
	for i := range events {
		gap++
		if l.drawDelay(probeInterval) < 3*time.Minute {
			gap = 0
		}
		if gap == run {
			t.Fatalf("none of the %d events up to %d is due early", run, i)
		}
	}
}
