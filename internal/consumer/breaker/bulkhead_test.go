package breaker

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// countProbes offers the event ten times per second for 14 seconds, fails each probe, and returns their number.
func (c *testConsumer) countProbes(e event) (probes int) {
	for range 140 {
		passTime(100 * time.Millisecond)
		c.queue(e)
		for _, l := range c.step() {
			c.end(failure, l)
			probes++
		}
	}
	return probes
}

func TestRetryBudget(t *testing.T) {
	down := event{key: "down"}
	for name, test := range map[string]struct {
		openFor     time.Duration // before the last success of another key
		thenAllFail bool
		least, most int
	}{
		"one call per 1.4 seconds":         {openFor: 59 * time.Minute, least: 10, most: 12},
		"ten times as many after one hour": {openFor: 61 * time.Minute, least: 95, most: 115},
		"but not during a total outage":    {openFor: 61 * time.Minute, thenAllFail: true, least: 10, most: 12},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				c.open(down)
				passTime(test.openFor)
				c.succeed(event{})
				if test.thenAllFail {
					c.failAll(event{})
				}
				expectWithin(t, "probes", c.countProbes(down), test.least, test.most)
			})
		})
	}
}

// Without the credit, a thousand keys that have recovered would need 23 minutes for one probe each.
func TestSuccessfulProbesAddToBudget(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.handlers = 200
		c.open(event{key: "down"})
		c.open(event{key: "recovered"})
		c.queue(event{key: "recovered"})
		c.end(success, c.step()...)
		c.queue(repeat(50, event{key: "down"})...)
		expect(t, "probes after one success", len(c.step()), 3)

		c.slowDown("slow", time.Second)
		c.queue(repeat(30, event{key: "slow"})...)
		probes := slices.DeleteFunc(c.step(), func(l *lease.Lease) bool { return l.Key != "slow" })
		passTime(time.Second)
		c.end(success, probes...)
		expect(t, "probes after 30 successes", len(c.step()), 20)
	})
}

func TestIdleLaneBorrowsOneCall(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.open(event{key: "down"})
		c.open(event{kind: "down"})
		c.countProbes(event{key: "down"}) // uses up the budget
		c.queue(repeat(2, event{kind: "down"})...)
		expectWithin(t, "probes", len(c.step()), 1, 1)
	})
}

func TestSlowProbesNeedNoBudget(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.open(event{key: "down"})
		c.slowDown("slow", time.Second)
		c.queue(event{key: "slow"}, event{key: "slow"}, event{key: "down"})
		expect(t, "probes", len(c.step()), 3)
	})
}

func TestFailingProbesGetHalfOfSpareHandlers(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.open(event{key: "down"})
		c.bulkhead.budget = 20
		c.queue(repeat(20, event{key: "down"})...)
		expect(t, "probes", len(c.step()), 5)
		expect(t, "more probes", len(c.step()), 0)
		c.end(failure, c.running...)
		expect(t, "probes after these have failed", len(c.step()), 5)

		c.end(failure, c.running...)
		c.slowDown("slow", time.Second)
		c.queue(repeat(4, event{key: "slow"})...)
		c.bulkhead.budget = -1
		expect(t, "slow probes", len(c.step()), 4)
		c.bulkhead.budget = 20
		expect(t, "failing probes beside them", len(c.step()), 3)
	})
}

func TestOrderOfProbes(t *testing.T) {
	for name, test := range map[string]struct {
		events []event // in the order of the log
		want   []int
	}{
		"newest failing event first":  {repeat(3, event{kind: "down"}), []int{2, 1, 0}},
		"far from earlier probes":     {repeat(9, event{kind: "down", deferred: true}), []int{8, 0, 4, 6, 2}},
		"retries take turns too":      {append(repeat(3, event{kind: "down"}), event{kind: "down", attempt: 2}), []int{2, 3, 1, 0}},
		"newest first if calls hang":  {repeat(3, event{kind: "hangs", deferred: true}), []int{2, 1, 0}},
		"fewest attempts first":       {[]event{{key: "a"}, {key: "a", attempt: 2}}, []int{0, 1}},
		"keys without failures first": {[]event{{kind: "down"}, {kind: "down", key: "failed"}}, []int{0, 1}},
		"rare keys first":             {append(repeat(1, event{kind: "down"}), repeat(6, event{kind: "down", key: "busy"})...), []int{0, 6, 5, 4, 3}}, // on half of the handlers
		"slow events in log order":    {repeat(3, event{key: "slow"}), []int{0, 1, 2}},
		"even if they were deferred":  {repeat(2, event{key: "slow", deferred: true}), []int{0, 1}},
		"unless they may be failing":  {repeat(2, event{deferred: true}), []int{1, 0}},
		"circuits take turns":         {[]event{{key: "a"}, {key: "b"}, {key: "b"}}, []int{2, 0, 1}},
		"lanes take turns":            {[]event{{key: "a"}, {key: "b"}, {kind: "down"}}, []int{1, 2, 0}},
		"slow lane starts":            {[]event{{key: "slow"}, {key: "a"}}, []int{0, 1}},
		"new events start":            {[]event{{key: "slow", deferred: true}, {key: "a"}, {key: "b", deferred: true}}, []int{1, 0, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				c.open(event{key: "a"})
				c.open(event{key: "b"})
				c.open(event{kind: "down"})
				for range 4 {
					c.call(event{kind: "hangs"}, time.Minute, failure)
				}
				c.fail(event{key: "failed"})
				c.slowDown("slow", time.Second)
				c.bulkhead.budget = 20
				leases := c.queue(test.events...)
				var order []int
				for range leases {
					passTime(time.Millisecond)
					for _, l := range c.stepWith(Status{MaxEvents: 1}) {
						order = append(order, slices.Index(leases, l))
					}
				}
				if !slices.Equal(order, test.want) {
					t.Errorf("order %v, want %v", order, test.want)
				}
			})
		})
	}
}

// A new event may be the one that closes a circuit, so it is worth a long wait. An event whose delay has expired is
// soon followed by another, and keeping it would only hide it from other processes and from wake-ups.
func TestQueueTimes(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		event event
		want  time.Duration
	}{
		"slow":                       {event{key: "slow", deferred: true}, 10 * s},
		"new":                        {event{key: "down"}, 11 * s},
		"woken":                      {event{key: "down", woken: true}, 11 * s},
		"delay expired":              {event{key: "down", deferred: true}, 3 * s},
		"new, behind hanging probes": {event{key: "hangs"}, 40 * s},
		"delay expired, probes hang": {event{key: "hangs", deferred: true}, 33 * s},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				c.slowDown("slow", 20*s)
				c.open(event{key: "down"})
				c.call(event{key: "hangs"}, time.Minute, failure)
				c.call(event{key: "hangs"}, time.Minute, failure)
				began := time.Now()
				c.queue(test.event)
				for len(c.deferred) == 0 && time.Since(began) < time.Minute {
					c.idle(s)
				}
				expect(t, "time in the queue", time.Since(began), test.want)
			})
		})
	}
}

func TestQueuedEventsDoNotUseUpMaxPerKey(t *testing.T) {
	for name, test := range map[string]struct {
		limitsKeys bool
		event      event
		lastProbe  time.Duration
		deferrals  int
	}{
		"failing type":       {true, event{kind: "down"}, time.Second, 1},
		"that needs a probe": {true, event{kind: "down"}, 10 * time.Second, 0},
		"failing key":        {true, event{key: "down"}, time.Second, 0},
		"no MaxPerKey":       {false, event{kind: "down"}, time.Second, 0},
	} {
		withConsumer(t, func(c *testConsumer) {
			c.group.LimitsKeys = test.limitsKeys
			c.open(test.event)
			c.queue(test.event)
			c.step()
			passTime(test.lastProbe)
			c.queue(test.event)
			c.plan()
			expect(t, name, len(c.deferred), test.deferrals)
		})
	}
}

func TestQueueIsShort(t *testing.T) {
	for name, test := range map[string]struct {
		handlers, maxInFlight int
		status                Status
		want                  int
	}{
		"20 per lane":              {10, 1000, Status{}, 40},
		"or one for each handler":  {30, 1000, Status{}, 60},
		"half of MaxInFlight":      {10, 30, Status{}, 15},
		"but at least one":         {10, 1, Status{}, 1},
		"none during an isolation": {10, 1000, Status{IsIsolating: true, MaxEvents: 10}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				c.handlers = test.handlers
				c.config.MaxInFlight = test.maxInFlight
				c.open(event{key: "down"})
				c.open(event{kind: "down"})
				leases := c.queue(append(repeat(50, event{key: "down"}), repeat(50, event{kind: "down"})...)...)
				expect(t, "pace", c.TakeStep(t.Context(), test.status).Pace, AsUsual)
				expect(t, "queued events", len(leases)-len(c.deferred), test.want)
				expect(t, "the oldest event is deferred", leases[0].IsDecided(), true)
				expect(t, "the deferral is marked", c.deferred[0].Decision.IsDeferred, true)
			})
		})
	}
}

func TestQueuedEventsStartWhenCircuitCloses(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.open(event{key: "down"})
		c.open(event{key: "other"})
		leases := c.queue(append(repeat(4, event{key: "down"}), event{key: "other"})...)
		c.leases.ReleaseUnstarted(leases[:1])
		c.succeed(event{key: "down"})
		expect(t, "started", sequencesOf(c.stepWith(Status{MaxEvents: 2})...), sequencesOf(leases[1:3]...))
		expect(t, "they are probes", leases[1].IsProbe(), false)
		expect(t, "the surplus is released", leases[3].IsDecided(), true)
		c.leases.ReleaseUnstarted(leases[4:])
		expect(t, "released events that start", len(c.step()), 0)
		expect(t, "deferred", len(c.deferred), 0)
	})
}

// Beside a healthy backlog, a hanging key gets its one handler for only half of the time.
func TestGuaranteedHandlerRestsAfterFailure(t *testing.T) {
	for takes, rest := range map[time.Duration]time.Duration{5 * time.Second: 5 * time.Second, time.Minute: 30 * time.Second} {
		withConsumer(t, func(c *testConsumer) {
			c.open(event{key: "down"})
			c.fetch(1, event{}, event{key: "down"}, event{key: "down"})
			probes := c.step()
			expect(t, "probes", len(probes), 1)
			passTime(takes)
			c.end(failure, probes...)
			passTime(rest - time.Second)
			c.fetch(1, event{}, event{key: "down"})
			expect(t, "probes during the rest", len(c.step()), 0)
			c.call(event{}, time.Second, failure) // only a probe starts a rest
			expect(t, "probes after the rest", len(c.step()), 1)
		})
	}
}

func TestSlowEventsGetSpareHandlers(t *testing.T) {
	useFourHandlers := func(c *testConsumer) {
		c.idle(time.Hour) // the load is measured between incidents too
		for range 120 {
			var leases []*lease.Lease
			for range 8 {
				leases = append(leases, c.begin(c.addLease(event{})))
			}
			passTime(100 * time.Millisecond)
			for batch := range slices.Chunk(leases, 2) { // a batch occupies one handler
				c.end(success, batch...)
			}
			c.plan()
		}
	}
	slow := repeat(20, event{key: "slow"})
	for name, test := range map[string]struct {
		before func(c *testConsumer)
		status Status
		want   int
	}{
		"nine tenths":                  {before: func(*testConsumer) {}, want: 9},
		"one beside a healthy backlog": {before: func(c *testConsumer) { c.fetch(1, event{}) }, want: 1},
		"until the store is empty":     {before: func(c *testConsumer) { c.fetch(1, event{}) }, status: Status{IsIdle: true}, want: 9},
		"or a fetch is short": {before: func(c *testConsumer) {
			c.fetch(1, event{})
			c.fetch(2, event{})
		}, want: 9},
		"even the handlers that healthy events use on average": {before: useFourHandlers, want: 9},
		"but not after a failure": {before: func(c *testConsumer) {
			c.call(event{key: "slow"}, time.Second, failure)
			useFourHandlers(c)
		}, want: 5},
		"running slow calls count": {before: func(c *testConsumer) {
			c.begin(c.addLease(event{}))
			c.begin(c.addLease(event{}))
			passTime(time.Second)
		}, want: 7},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				c.slowDown("slow", time.Second)
				test.before(c)
				c.queue(slow...)
				test.status.MaxEvents = 100
				expect(t, "probes", len(c.stepWith(test.status)), test.want)
			})
		})
	}
}

// A wake-up makes thousands of events due at once. If they are still slow, they must not take every handler on the
// strength of one quick call.
func TestWokenEventsShareHandlersUntilManyWereQuick(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.slowDown("slow", time.Second)
		for range 19 {
			c.succeed(event{woken: true})
			c.succeed(event{})
		}
		_, passed := c.fetch(10, event{woken: true}, event{})
		expect(t, "events that bypass the bulkhead after 19 quick calls", len(passed), 1)
		c.succeed(event{woken: true})
		_, passed = c.fetch(10, event{woken: true}, event{})
		expect(t, "after 20", len(passed), 2)
	})
}

// While probes succeed quickly, the queue is worked off rather than deferred, and fetching waits for it.
func TestRecoveryAppliesBackpressure(t *testing.T) {
	for name, test := range map[string]struct {
		takes     time.Duration // each of three probes
		last      lease.Decision
		pause     time.Duration
		queued    int
		status    Status
		pace      Pace
		deferrals int
	}{
		"three quick successes":    {last: success, queued: 30, pace: NotNow},
		"room in the queue":        {last: success, queued: 20},
		"the last probe failed":    {last: failure, queued: 30, deferrals: 10},
		"the probes were slow":     {takes: time.Second, last: success, queued: 30, deferrals: 10},
		"they were a second ago":   {last: success, pause: time.Second, queued: 30, deferrals: 10},
		"a suspect needs the room": {last: success, queued: 30, status: Status{IsIsolating: true}, deferrals: 30},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				c.slowDown("slow", time.Second)
				c.queue(repeat(3, event{deferred: true})...)
				probes := c.step()
				passTime(test.takes)
				c.end(success, probes[:2]...)
				c.end(test.last, probes[2])
				passTime(test.pause)
				c.queue(repeat(test.queued, event{key: "slow"})...)
				expect(t, "pace", c.TakeStep(c.t.Context(), test.status).Pace, test.pace)
				expect(t, "deferrals", len(c.deferred), test.deferrals)
			})
		})
	}
}
