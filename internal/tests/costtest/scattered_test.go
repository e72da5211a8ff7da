package costtest

import (
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// checkScatteredFailures compares the round trips of monitoring for some failed events, and for ten times as many.
// They are too far apart to share a read of the log, unless that is a sample.
func checkScatteredFailures(t *testing.T, s *shop) {
	t.Helper()
	const distance = 40
	ctx := t.Context()
	check(t, s.billing.Seek(ctx, rheo.End))
	addFailures := func(n int) {
		events := make([]rheo.Event, n*distance)
		for i := range events {
			events[i] = s.newEvent()
		}
		check(t, errorOf(s.orders.Append(ctx, events...)))
		for left := len(events); left > 0; {
			left -= s.failEvery(distance, left)
		}
	}
	measureTools := func() map[string]cost {
		costs := make(map[string]cost)
		measure := func(name string, run func() error) {
			once := func() { check(t, run()) }
			costs[name] = s.measure(once).least(s.measure(once))
		}
		scrape(ctx, s, func(collect func() error) { measure("the scrape", collect) })
		measure("the overview page", func() error { return s.loadPage(ctx, "") })
		measure("a group's page", func() error { return s.loadPage(ctx, "group?stream=orders&group=billing") })
		measure("rheo lag", func() error { return s.runCommand(ctx, "lag --sample 0") })
		return costs
	}
	addFailures(12)
	few := measureTools()
	addFailures(108)
	for name, many := range measureTools() {
		t.Logf("%s, with ten times the scattered failures: from %v to %v", name, few[name], many)
		if findGrowth(few[name], many, chooseSlack(0)) == growsInTrips {
			t.Errorf("the round trips of %s grow with scattered failures", name)
		}
	}
}

// failEvery fetches up to limit events for billing, and acknowledges all but every nth. It returns how many it has fetched.
func (s *shop) failEvery(n int64, limit int) int {
	s.t.Helper()
	fetch := store.FetchRequest{Stream: "orders", Group: "billing", Consumer: "test", Max: limit, LeaseDuration: time.Hour}
	deliveries, _, err := s.store.Fetch(s.t.Context(), fetch)
	if err != nil || len(deliveries) == 0 {
		s.t.Fatalf("billing has got no event: %v", err)
	}
	r := store.SettleRequest{Stream: "orders", Group: "billing"}
	for _, d := range deliveries {
		how := store.Settlement{Outcome: store.Acknowledge}
		if d.Sequence%n == 0 {
			how = retry
		}
		how.Lease = d.Lease
		r.Settlements = append(r.Settlements, how)
	}
	results, err := s.store.Settle(s.t.Context(), r)
	check(s.t, errors.Join(append(results, err)...))
	return len(deliveries)
}
