package consumertest

import (
	"context"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func finishEvent(context.Context, *rheo.Delivery) error { return nil }

// A consumer reaches its limit and does not exceed it, also after an idle hour. Waiting events stay in the store.
func TestRateLimit(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, rate := range []float64{0.5, 7, 200} {
		withGroup(t, func(b *testbed) {
			handled := newCalls()
			run := b.start(handled.of(finishEvent), &rheo.ConsumerOptions{RateLimit: rate})
			b.pass(time.Hour)
			b.append(numbered("e", 3000)...)
			b.pass(time.Millisecond)
			for second := 1; second <= 10; second++ {
				b.pass(time.Second)
				want := rate * float64(second)
				if n := float64(len(handled.list())); n < want || n > want+max(1, rate/10) {
					b.t.Errorf("limit %v: %v events in %d s", rate, n, second)
				}
			}
			if n := run.inFlight(); n != 0 {
				b.t.Errorf("limit %v: the process holds %d events that it may not handle yet", rate, n)
			}
			run.stop()
		})
	}
}

func TestRateLimitCountsEventsOfBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 1000)...)
		run := b.startBatches(func(context.Context, []*rheo.Delivery) error { return nil }, &rheo.ConsumerOptions{RateLimit: 100, BatchSize: 50})
		b.pass(3050 * time.Millisecond)
		b.expectLag(700)
		run.stop()
	})
}
