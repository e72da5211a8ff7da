package breaker

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
)

func TestWhatWakesDeferredEvents(t *testing.T) {
	for name, test := range map[string]struct {
		play func(c *testConsumer)
		want int
	}{
		"a deferred event succeeds": {func(c *testConsumer) { c.succeed(event{deferred: true}) }, 1},
		"even with a full queue": {func(c *testConsumer) {
			c.queue(event{key: "slow"})
			c.succeed(event{deferred: true})
		}, 1},
		"a circuit stays slow": {func(c *testConsumer) {
			c.deferAll(1, event{key: "slow"})
			c.call(event{key: "slow"}, time.Second, success)
		}, 0},
		"a new event succeeds": {func(c *testConsumer) { c.succeed(event{}) }, 0},
		"an open circuit closes": {func(c *testConsumer) {
			c.open(event{key: "down"})
			c.succeed(event{key: "down"})
		}, 1},
		"a slow circuit closes, and has deferred nothing": {func(c *testConsumer) { c.succeed(event{key: "slow"}) }, 0},
		"a slow circuit closes, and has deferred events": {func(c *testConsumer) {
			c.queue(repeat(21, event{key: "slow"})...)
			c.plan()
			c.call(event{key: "slow"}, time.Second, success)
			c.idle(3 * time.Second)
			c.succeed(event{key: "slow"})
			c.idle(3 * time.Second)
			c.slowDown("slow", time.Second)
			c.succeed(event{key: "slow"})
		}, 1},
		"a slow success, with an empty queue": {func(c *testConsumer) { c.call(event{deferred: true}, time.Second, success) }, 1},
		"a slow success, with more in the queue": {func(c *testConsumer) {
			c.queue(event{key: "slow"})
			c.call(event{deferred: true}, time.Second, success)
		}, 0},
		"the store cannot wake": {func(c *testConsumer) {
			c.config.CanWake = false
			c.succeed(event{deferred: true})
		}, 0},
	} {
		withConsumer(t, func(c *testConsumer) {
			c.slowDown("slow", time.Second)
			test.play(c)
			c.idle(5 * time.Second)
			expect(t, name, len(c.repairs), test.want)
			expect(t, name+": the loop fetches", takeSignal(c.events), test.want > 0)
		})
	}
}

// timeNextWake lets a deferred event succeed, and returns how long the wake-up takes to start.
func (c *testConsumer) timeNextWake() time.Duration {
	began := time.Now()
	before := len(c.repairs)
	c.call(event{deferred: true}, 0, success)
	c.plan()
	for len(c.repairs) == before && time.Since(began) < time.Minute {
		expect(c.t, "time until the next step", time.Until(c.plan().Next.Time()) <= time.Second, true)
		c.idle(time.Second)
	}
	return time.Since(began)
}

func TestWakeUpsAreSpacedByBacklog(t *testing.T) {
	for waiting, want := range map[int64]time.Duration{0: 2 * time.Second, 6000: 20 * time.Second} {
		withConsumer(t, func(c *testConsumer) {
			c.poll(Progress{Waiting: waiting})
			expect(t, "the first wake-up", c.timeNextWake(), 0)
			expect(t, "the second", c.timeNextWake(), want)
		})
	}
}

func TestRecoveredCircuitSkipsTheWait(t *testing.T) {
	for wantKeys, down := range map[string]event{"[down]": {key: "down"}, "[]": {kind: "down"}} {
		withConsumer(t, func(c *testConsumer) {
			c.poll(Progress{Waiting: 30_000})
			c.timeNextWake()
			c.repairs = nil
			for range 2 {
				c.open(down)
				c.succeed(down)
				c.idle(3 * time.Second)
				if len(c.repairs) != 1 {
					t.Fatalf("%+v: %d wake-ups, want one for the first recovery only", down, len(c.repairs))
				}
			}
			expect(t, "woken keys", fmt.Sprint(c.repairs[0].Keys), wantKeys)
			c.idle(2 * time.Minute)
			expect(t, "wake-ups after the wait", len(c.repairs), 2)
			expect(t, "keys of the pass", len(c.repairs[1].Keys), 0)
		})
	}
}

func TestWakeUpOfAnotherProcessCounts(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.poll(Progress{Waiting: 6000})
		c.queue(event{woken: true})
		passTime(5 * time.Second)
		c.queue(event{woken: true})
		expect(t, "wait", c.timeNextWake(), 15*time.Second)

		c.succeed(event{deferred: true})
		passTime(20 * time.Second)
		c.queue(event{woken: true})
		expect(t, "wait of a wake-up that was already planned", c.timeNextWake(), 0)
	})
}

func TestFailedWakeUp(t *testing.T) {
	const warning = "cannot wake deferred events"
	withConsumer(t, func(c *testConsumer) {
		c.poll(Progress{Waiting: 6000})
		for round := range 2 {
			c.storeErr = errkind.ErrUnavailable
			c.repairs = nil
			c.timeNextWake()
			c.plan()
			c.idle(3 * time.Second)
			expect(t, "calls in three seconds", len(c.repairs), 4)
			expect(t, "warnings after a short outage", c.countLogged(warning), round)
			c.idle(5 * time.Second)
			expect(t, "warnings after a long outage", c.countLogged(warning), round+1)
			c.storeErr = nil
			c.idle(time.Second)
		}
	})
	withConsumer(t, func(c *testConsumer) {
		c.storeErr = errkind.ErrInvalid
		c.timeNextWake()
		c.idle(10 * time.Second)
		expect(t, "calls after a refusal", len(c.repairs), 1)
		c.timeNextWake()
		expect(t, "warnings after two refusals", c.countLogged(warning), 1)
	})
}

func TestHangingWakeUp(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.hangs = true
		c.poll(Progress{Waiting: 6000})
		c.timeNextWake()
		expect(t, "time until the next step", time.Until(c.plan().Next.Time()), time.Second)
		c.succeed(event{deferred: true})
		c.idle(79 * time.Second)
		expect(t, "calls before the timeout", len(c.repairs), 1)
		c.idle(3 * time.Second)
		expect(t, "calls after the timeout", len(c.repairs), 2)
	})
	withConsumer(t, func(c *testConsumer) {
		c.hangs = true
		c.timeNextWake()
		c.waker.failures = warnAtFailure - 1
		began := time.Now()
		c.Stop(t.Context())
		expect(t, "time to stop", time.Since(began), 0)
		expect(t, "the call is still running", c.waker.isCalling, false)
		expect(t, "log", c.log.String(), "")
	})
}

// A process in which everything fails would defer the woken events much faster than the other process can try them.
func TestWokenEventsAreLeftToProcessThatWokeThem(t *testing.T) {
	for peers, want := range []Pace{InRounds, OneInRound} {
		withConsumer(t, func(c *testConsumer) {
			c.failAll(event{})
			c.poll(Progress{Waiting: 6000, Peers: peers})
			c.queue(event{woken: true})
			expect(t, fmt.Sprint("pace with ", peers, " peers"), c.plan().Pace, want)
			c.idle(15 * time.Second)
			expect(t, "the event is due again at once", c.deferred[0].Decision.Delay == minDelay, peers > 0)
		})
	}
}

// After a restart, only the circuit for deferred events is open, and the success of a new event doesn't close it.
func TestFirstProofWakesDeferredEvents(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.failAll(event{deferred: true})
		for range 3 {
			c.succeed(event{})
			c.idle(5 * time.Second)
		}
		expect(t, "wake-ups", len(c.repairs), 1)
	})
}
