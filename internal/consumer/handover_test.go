package consumer

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

func TestBurstOfFailuresDoesNotMakeARunYield(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		for _, l := range b.prepareEvents(2 * maxRetries) {
			b.failures.addFailure(l)
		}
		if b.failures.isFailing() || len(b.failures.events) > maxRetries {
			b.t.Errorf("failing is %v, and it remembers %d events", b.failures.isFailing(), len(b.failures.events))
		}
		b.pass(failingTime)
		b.failures.addFailure(&lease.Lease{})
		if !b.failures.isFailing() {
			b.t.Error("the run does not yield when the failures continue")
		}
	})
}

func TestDrainAndRestrictedRunHaveNoPeers(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(b *testbed){
		"a drain":                    func(b *testbed) { b.MakeDrain(b.t.Context(), time.Second, nil) },
		"a run with some partitions": func(b *testbed) { b.fetchOnlyFrom([]int{0}) },
	} {
		withConsumer(t, GroupConfig{}, func(b *testbed) {
			prepare(b)
			if b.countPeers(b.t.Context()) > 0 {
				b.t.Errorf("%s hands its retries over", name)
			}
		})
	}
}

// The fetch that follows the second release must not find the first event, and neither must the run's next poll.
func TestRunDoesNotTakeItsOffersBack(t *testing.T) {
	t.Parallel()
	withConsumer(t, GroupConfig{}, func(b *testbed) {
		first := b.failures.planRelease(0, time.Second)
		b.pass(10 * ms)
		second := b.failures.planRelease(0, time.Second)
		if first != second+10*ms {
			b.t.Errorf("events that are released 10 ms apart have delays of %v and %v", first, second)
		}
		b.pass(second)
		b.Polled(b.t.Context(), true, nil)
		if received(b.wakeups.events) {
			b.t.Error("the run fetches before its peers have polled")
		}
	})
}
