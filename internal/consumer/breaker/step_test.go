package breaker

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
)

func TestConsumerYieldsWhileEverythingFails(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		keepFailing := func(seconds int) Pace {
			for range seconds {
				c.fail(event{})
				c.idle(time.Second)
			}
			return c.plan().Pace
		}
		c.progress.Open = 100
		c.succeed(event{})
		c.poll(c.progress)
		c.succeed(event{})
		c.poll(Progress{Open: 90}) // this process may have finished the ten events itself
		c.failAll(event{})
		expect(t, "just after the circuit has opened", keepFailing(1), AsUsual)
		expect(t, "while no process succeeds", keepFailing(15), InRounds)
		c.progress.Open--
		expect(t, "while other processes succeed", keepFailing(5), OneInRound)
		expect(t, "after they have stopped", keepFailing(30), InRounds)
		c.idle(30 * time.Second)
		expect(t, "after they have taken every event for 30 seconds", c.plan().Pace, AsUsual)
		expect(t, "after another failure", keepFailing(1), InRounds)
		c.succeed(event{})
		c.queue(event{deferred: true})
		c.idle(3 * time.Second)
		expect(t, "after a success", c.plan().Pace, AsUsual)
	})
}

func TestRoundDelayHasJitter(t *testing.T) {
	delays := make(map[time.Duration]bool)
	for range 10 {
		delay := ChooseRoundDelay()
		expectWithin(t, "delay", delay, 1500*time.Millisecond, 2*time.Second)
		delays[delay] = true
	}
	expectWithin(t, "distinct delays", len(delays), 2, 10)
}

// A process may never see the success that ends its trouble, because its peers take the remaining events.
func TestIncidentEndsWithoutSuccess(t *testing.T) {
	for name, trouble := range map[string]func(c *testConsumer){
		"slow call":      func(c *testConsumer) { c.slowDown("slow", time.Second) },
		"outage":         func(c *testConsumer) { c.failAll(event{}) },
		"deferred event": func(c *testConsumer) { c.queue(event{deferred: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				expect(t, "a healthy consumer needs steps", c.plan().Next.IsSet(), false)
				trouble(c)
				expect(t, "the loop is told", takeSignal(c.plans), true)
				for range 179 {
					passTime(time.Second)
					expect(t, "it needs steps", c.plan().Next.IsSet(), true)
				}
				expect(t, "incident", c.HasIncident(), true)
				c.idle(10 * time.Second)
				expect(t, "incident after three minutes", c.HasIncident(), false)
				expect(t, "it still needs steps", c.plan().Next.IsSet(), false)
				expect(t, "holds", len(c.ListHolds()), 0)
				expect(t, "deferred events are slow", c.stateOf(event{deferred: true}) == circuits.Slow, false)
			})
		})
	}
}

func TestCircuitFromOldIncidentCostsOneProbe(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.failAll(event{})
		c.idle(4 * time.Minute)
		c.queue(repeat(5, event{})...)
		expect(t, "time until the next step", time.Until(c.plan().Next.Time()), time.Second)
		c.end(success, c.step()[0])
		expect(t, "events that follow the probe", len(c.step()), 4)
	})
}

func TestUnusedCircuitsAreForgotten(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		events := []event{{key: "down"}, {kind: "down"}, {deferred: true, attempt: 2}}
		for _, e := range events {
			c.open(e)
		}
		for _, wait := range []time.Duration{110 * time.Minute, 110 * time.Minute, 130 * time.Minute} {
			passTime(wait)
			c.plan()
			for _, e := range events {
				expect(t, "open after "+wait.String(), c.stateOf(e) == circuits.Open, wait < 2*time.Hour)
			}
		}
	})
}

func TestNilBreakerDoesNothing(t *testing.T) {
	var b *Breaker
	l := new(lease.Lease)
	b.IgnoreTime()
	b.JudgeResults([]lease.Settlement{{Lease: l, Decision: failure}})
	b.Stop(t.Context())
	expect(t, "passed batches", len(b.Filter(t.Context(), [][]*lease.Lease{{l}}, 1)), 1)
	expect(t, "fetch size", b.ChooseFetchSize(5, b.TakeStep(t.Context(), Status{}).Pace), 5)
	expect(t, "the event must wait", b.MustWait(l), false)
	expect(t, "slow calls and holds", b.CountSlow()+len(b.ListHolds()), 0)
}
