package breaker

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

func TestFilterPrefersNewEventsAndReleasesTheRest(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		all, passed := c.fetch(2, event{deferred: true}, event{deferred: true}, event{})
		expect(t, "passed", sequencesOf(passed...), sequencesOf(all[2], all[0]))
		expect(t, "the third event is released", all[1].IsDecided(), true)
	})
}

func TestFilterQueuesOnlyFirstEventOfBatch(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.open(event{key: "down"})
		batch := []*lease.Lease{c.addLease(event{key: "down"}), c.addLease(event{key: "down"})}
		healthy := [][]*lease.Lease{{c.addLease(event{})}, {c.addLease(event{})}}
		expect(t, "passed batches", len(c.Filter(t.Context(), append(healthy, batch), 1)), 1)
		expect(t, "the first event is a probe", batch[0].IsProbe(), true)
		expect(t, "the second is released", batch[1].IsDecided(), true)
	})
}

func TestFetchesGrowWhileMostEventsAreDeferred(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		down := event{key: "down"}
		c.open(down)
		c.fetch(10, slices.Concat(repeat(5, down), repeat(5, event{}))...)
		expect(t, "half were healthy", c.ChooseFetchSize(10, AsUsual), 10)
		c.fetch(10, repeat(10, down)...)
		expect(t, "none was healthy", c.ChooseFetchSize(10, AsUsual), 30)
		expect(t, "others should go first", c.ChooseFetchSize(10, OneInRound), 1)
		c.fetch(10, repeat(880, down)...)
		expect(t, "MaxInFlight leaves 100", c.ChooseFetchSize(10, AsUsual), 100)
		expect(t, "never fewer than wanted", c.ChooseFetchSize(200, AsUsual), 200)
		c.config.Leases = lease.NewManager(&lease.Config{MaxLeases: 100 * store.MaxBatch})
		expect(t, "the store's limit", c.ChooseFetchSize(store.MaxBatch, AsUsual), store.MaxBatch)
	})
}

func TestPrefetchedEventMustWaitOnceItsCircuitOpens(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		leases := c.queue(event{key: "down"}, event{key: "down"}, event{})
		leases[1].Token.Alone = true
		c.open(event{key: "down"})
		expect(t, "failing event", c.MustWait(leases[0]), true)
		expect(t, "suspect", c.MustWait(leases[1]), false)
		expect(t, "healthy event", c.MustWait(leases[2]), false)
		expect(t, "probe", c.MustWait(c.queue(event{key: "down"})[0]), false)
	})
}

func TestWhichCallsAreSlow(t *testing.T) {
	for name, test := range map[string]struct {
		change           func(c *testConsumer)
		running, failure circuits.State
	}{
		"ordinary consumer":  {func(*testConsumer) {}, circuits.Slow, circuits.Slow},
		"drain":              {func(c *testConsumer) { c.IgnoreTime() }, circuits.Closed, circuits.Closed},
		"batches":            {func(c *testConsumer) { c.config.HasBatches = true }, circuits.Closed, circuits.Slow},
		"one handler":        {func(c *testConsumer) { c.config.HasOneHandler = true }, circuits.Closed, circuits.Slow},
		"ordered partitions": {func(c *testConsumer) { c.group.OrderedPartitions = 4 }, circuits.Closed, circuits.Slow},
	} {
		t.Run(name, func(t *testing.T) {
			withConsumer(t, func(c *testConsumer) {
				test.change(c)
				c.succeed(event{})
				l := c.begin(c.addLease(event{key: "slow"}))
				c.idle(time.Second)
				expect(t, "while the call runs", c.stateOf(event{key: "slow"}), test.running)
				c.end(failure, l)
				expect(t, "after its failure", c.stateOf(event{key: "slow"}), test.failure)
			})
		})
	}
}

func TestSlowCallCountsOnce(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.succeed(event{})
		c.warmUp("export")
		export := event{kind: "export"}
		first := c.begin(c.addLease(export))
		first.Key = "" // a slow key would explain the call
		c.begin(c.addLease(export)).TakeAway(nil)
		c.idle(10 * time.Second)
		expect(t, "the type after one slow call", c.stateOf(export), circuits.Closed)
		c.slowDown("slow", time.Second)
		c.queue(event{key: "slow"})
		probe := c.step()[0]
		c.idle(2 * time.Second)
		expect(t, "slow calls", c.CountSlow(), 2)
		c.end(success, first, probe)
		expect(t, "slow calls after their end", c.CountSlow(), 0)
		c.idle(time.Second)
		expect(t, "remembered calls", len(c.slowCalls)+len(c.bulkhead.running), 0)
	})
}

// The fetch loop takes thousands of steps per second, and must not list every lease or circuit in each of them.
func TestScansAreSpaced(t *testing.T) {
	withConsumer(t, func(c *testConsumer) {
		c.plan()
		began := time.Now()
		passTime(100 * time.Millisecond)
		c.plan()
		expect(t, "last scan of the leases", c.scannedAt, began)
		c.idle(5 * time.Second)
		expect(t, "last scan of the circuits", c.cleanedAt, began)
	})
}
