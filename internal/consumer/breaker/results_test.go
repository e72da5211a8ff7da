package breaker

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

func TestWhatClosesCircuit(t *testing.T) {
	for name, test := range map[string]struct {
		decision lease.Decision
		want     circuits.State
	}{
		"acknowledgement":        {success, circuits.Closed},
		"progress":               {lease.Decision{Outcome: store.Release, Continues: true}, circuits.Closed},
		"throttle with progress": {lease.Decision{Outcome: store.Release, Continues: true, IsThrottle: true}, circuits.Open},
		"release":                {lease.Decision{Outcome: store.Release}, circuits.Open},
		"rejection":              {lease.Decision{Outcome: store.Reject}, circuits.Open},
	} {
		withConsumer(t, func(c *testConsumer) {
			c.open(event{key: "down"})
			c.call(event{key: "down"}, 0, test.decision)
			expect(t, name, c.stateOf(event{key: "down"}), test.want)
		})
	}
}

func TestWhatCountsAsFailure(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		down := event{key: "down"}
		c.end(failure, c.queue(repeat(30, down)...)...)
		c.call(down, 0, lease.Decision{Outcome: store.Reject})
		expect(t, "failures after a batch and a rejection", c.circuits.CountFailures("down"), 1)
		c.JudgeResults([]lease.Settlement{{Lease: c.addLease(down), Decision: failure}, {Lease: c.addLease(down), Decision: success}})
		expect(t, "failures after a mixed batch", c.circuits.CountFailures("down"), 1)
	})
}

// These cases follow the table in results.go.
func TestWhenFailedEventIsRedelivered(t *testing.T) {
	type outcome string
	const backoff, wakeable, deferred outcome = "after its backoff", "after its backoff or a wake-up", "deferred"
	down := event{key: "down"}
	keyFails := func(c *testConsumer) { c.open(down) }
	askedDelay := lease.Decision{Outcome: store.Retry, Delay: time.Hour}
	for name, test := range map[string]struct {
		before   func(c *testConsumer)
		progress Progress
		failed   int64
		event    event
		takes    time.Duration
		decision lease.Decision
		want     outcome
	}{
		"single failure":              {decision: lateFailure, want: backoff},
		"slow failure":                {takes: time.Second, decision: failure, want: wakeable},
		"open, few events wait":       {before: keyFails, progress: Progress{Waiting: 14}, event: down, decision: lateFailure, want: wakeable},
		"open, many wait":             {before: keyFails, progress: Progress{Waiting: 15}, event: down, decision: lateFailure, want: deferred},
		"open, many behind their key": {before: keyFails, progress: Progress{Behind: 15}, event: down, decision: lateFailure, want: deferred},
		"open, many in flight":        {before: keyFails, progress: Progress{InFlight: 15}, event: down, decision: lateFailure, want: wakeable},
		"open, many queued": {before: func(c *testConsumer) {
			c.open(down)
			c.queue(repeat(15, down)...)
		}, event: down, decision: lateFailure, want: deferred},
		"many queued, and no success yet": {before: func(c *testConsumer) {
			c.failAll(event{deferred: true})
			c.queue(repeat(15, event{deferred: true})...)
		}, event: event{deferred: true}, decision: failure, want: deferred},
		"everything fails":               {before: func(c *testConsumer) { c.failAll(event{}) }, decision: lateFailure, want: deferred},
		"the handler asked for a delay":  {before: keyFails, progress: Progress{Waiting: 15}, event: down, decision: askedDelay, want: backoff},
		"deferred before, many wait":     {progress: Progress{Waiting: 15}, event: event{deferred: true}, decision: lateFailure, want: deferred},
		"the same after a restart":       {progress: Progress{InFlight: 15}, event: event{deferred: true}, decision: lateFailure, want: deferred},
		"deferred before, short backoff": {progress: Progress{Waiting: 15}, event: event{deferred: true}, decision: failure, want: backoff},
		"deferred before, few wait":      {event: event{deferred: true}, decision: lateFailure, want: backoff},
		"new, many wait":                 {progress: Progress{Waiting: 15}, decision: lateFailure, want: wakeable},
		"many have failed elsewhere":     {failed: 20, decision: lateFailure, want: wakeable},
	} {
		withConsumer(t, func(c *testConsumer) {
			if test.before != nil {
				test.before(c)
			}
			c.poll(test.progress)
			c.group.Failed = test.failed
			d := c.call(test.event, test.takes, test.decision)
			got := deferred
			switch {
			case !d.IsDeferred:
				got = backoff
			case d.Delay == test.decision.Delay:
				got = wakeable
			}
			expect(t, name, got, test.want)
			expect(t, name+": the failure is not logged", d.IsQuiet, test.before != nil)
		})
	}
}

// Otherwise the same few events would be probed again and again.
func TestFailedProbeWaitsLongerThanItsCall(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.failAll(event{})
		expectWithin(t, "delay after 20 seconds", c.call(event{}, 20*time.Second, failure).Delay, 21*time.Second, 25*time.Second)
		expectWithin(t, "delay after an hour", c.call(event{}, time.Hour, failure).Delay, 31*time.Second, 40*time.Second)
	})
	withConsumer(t, func(c *testConsumer) {
		c.poll(Progress{Waiting: 15})
		d := c.call(event{deferred: true}, 0, lateFailure)
		expectWithin(t, "delay with closed circuits", d.Delay, 31*time.Second, 40*time.Second)
	})
}

func TestProbesUseAttemptsNoFasterThanBackoff(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.group = circuits.Group{MinRetryDelay: time.Hour, MaxRetryDelay: time.Hour}
		failOld := func(e event) store.Outcome {
			l := c.begin(c.addLease(e))
			l.Event.Timestamp = time.Now().Add(-24 * time.Hour)
			return c.end(failure, l).Outcome
		}
		c.open(event{key: "down"})
		second := event{key: "down", attempt: 2, woken: true}
		expect(t, "at once", failOld(second), store.Release)
		expect(t, "an ordinary retry", failOld(event{key: "down", attempt: 2}), store.Retry)
		c.idle(4 * time.Minute)
		passTime(time.Hour)
		c.queue(event{deferred: true})
		expect(t, "an hour after its circuit opened", failOld(second), store.Retry)
		expect(t, "a closed circuit in a new incident", failOld(event{attempt: 2, woken: true}), store.Release)
	})
}

func TestWhoKeepsLastAttempt(t *testing.T) {
	for name, test := range map[string]struct {
		group    circuits.Group
		failures int
		event    event
		want     store.Outcome
	}{
		"outage":             {circuits.Group{MaxAttempts: 1}, 20, event{}, store.Release},
		"deferred event":     {circuits.Group{MaxAttempts: 1}, 0, event{deferred: true}, store.Release},
		"single failure":     {circuits.Group{MaxAttempts: 1}, 0, event{}, store.Retry},
		"attempts are left":  {circuits.Group{MaxAttempts: 2}, 20, event{}, store.Retry},
		"no limit":           {circuits.Group{}, 20, event{}, store.Retry},
		"ordered partitions": {circuits.Group{MaxAttempts: 1, OrderedPartitions: 1}, 20, event{}, store.Retry},
	} {
		withConsumer(t, func(c *testConsumer) {
			c.group = test.group
			c.poll(Progress{InFlight: 20})
			for range test.failures {
				c.fail(event{})
			}
			d := c.fail(test.event)
			expect(t, name, d.Outcome, test.want)
			expect(t, name+": deferred", d.IsDeferred, test.want == store.Release || test.failures > 0)
		})
	}
}

func TestLastAttemptCountsWhileOtherEventsSucceed(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.group.MaxAttempts = 1
		c.open(event{key: "down"})
		expect(t, "outcome", c.fail(event{key: "down"}).Outcome, store.Retry)
	})
}

func TestBacklogOfOldIncidentDefersNothing(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.poll(Progress{Waiting: 100})
		c.idle(4 * time.Minute)
		expect(t, "a single failure is deferred", c.call(event{}, 0, lateFailure).IsDeferred, false)
	})
}

func TestLongBackoffEndsWhenCircuitOpens(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		down := event{key: "down"}
		c.call(event{key: "other"}, 0, lateFailure)
		c.call(down, 0, lateFailure)
		hurried := c.sequence
		soon := lateFailure
		soon.Delay = time.Minute
		c.call(down, 0, soon)
		unsettled := c.begin(c.addLease(down))
		c.JudgeResults([]lease.Settlement{{Lease: unsettled, Decision: lateFailure}})
		passTime(40 * time.Second)
		c.succeed(event{})
		c.open(down)
		takeSignal(c.plans)
		c.idle(3 * time.Second)
		if len(c.repairs) != 1 || c.repairs[0].Action != store.RetryNow || c.repairs[0].Ranges[0][0].From != hurried {
			t.Errorf("repairs %+v, want RetryNow for event %d", c.repairs, hurried)
		}
		expect(t, "the loop fetches", takeSignal(c.events), true)
		expect(t, "the loop takes another step", takeSignal(c.plans), true)
	})
}

func TestRememberedBackoffsAreBounded(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		for range 100 {
			c.call(event{}, 0, lateFailure)
			c.succeed(event{})
		}
		c.failAll(event{})
		c.idle(100 * time.Second)
		expect(t, "repairs", len(c.repairs), 40)
	})
}
