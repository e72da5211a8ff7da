package chaostest_test

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// bug is something that a store does wrong. Its campaign has one group and no steps, so that the bug does not depend on what a kill happens
// to hit.
type bug struct {
	found  string // what a campaign says about it
	store  string // default: the file store
	group  string // default: billing
	events int    // default: 400, of which none ends its process
	// configure changes the plan.
	configure func(*plan)
	// keepsOrdering makes SetOrdering do nothing.
	keepsOrdering bool
	// retriesLast lets a first retry wait until a fetch finds nothing else, however long that takes.
	retriesLast bool
	// fetch changes what was fetched.
	fetch func(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error)
	// settle changes how an event is settled. If it returns false, the lease stays, although the store says otherwise.
	settle func(s *buggyStore, settlement *store.Settlement) bool
}

var bugs = map[string]bug{
	// The order of keys:
	"ignores keys": {
		found: "was finished before", configure: limitPerKey(0),
	},
	"passes an event that waits for its retry": {
		found: "was finished before", configure: limitPerKey(1), retriesLast: true,
	},
	"gives a key to two processes": {
		found: "two processes had", store: sqliteStore, configure: func(p *plan) { // five processes meet, and there are four keys
			limitPerKey(0)(p)
			p.meet, p.poison, p.limits.lease, p.limits.handlerTimeout = true, nil, time.Hour, time.Hour
		},
	},
	"leaves out the first event of a key": {
		found: "was handled before", fetch: leaveOutFirst,
	},
	"handles the events of a key side by side": {
		found: "was handled before", fetch: changeKeys(func(d *rheo.Delivery) string { return d.ID }),
	},
	"goes on after an event has failed": {
		found: "was finished before", fetch: changeKeys(func(d *rheo.Delivery) string { return d.Key + d.Type }),
	},
	"ignores a change of ordering": {
		found: "was handled before", group: search, keepsOrdering: true,
	},
	"lets a key flood the handlers": {
		found: "in flight at once", group: search, configure: func(p *plan) { p.limits.search.MaxPerKey, p.limits.lease = 0, time.Hour },
	},

	// Leases and attempts:
	"skips events": {found: "no handler has succeeded", fetch: skipEvents},
	"delivers events twice": {found: "it was delivered again", fetch: func(
		_ context.Context, s *buggyStore, deliveries []*rheo.Delivery,
	) ([]*rheo.Delivery, error) {
		if again := *deliveries[0]; s.fetches.Add(1) == 1 {
			deliveries = append(deliveries, &again)
		}
		return deliveries, nil
	}},
	"ends leases too early": {
		found: "it was delivered again before its lease was over", fetch: endFirstLeases, configure: func(p *plan) { p.limits.lease = time.Hour },
	},
	"forgets who was alone": {
		found: "it has ended its process", events: 1, configure: func(p *plan) { p.poison = map[int]string{0: exits} },
		fetch: func(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
			return deliveries, s.renew(ctx, deliveries, time.Minute)
		},
	},
	"loses acknowledgements": {found: "it was delivered again after it was acknowledged", settle: func(
		s *buggyStore, settlement *store.Settlement,
	) bool {
		return settlement.Outcome != store.Acknowledge || settlement.Lease.Sequence != 50 || !s.isFirst(settlement)
	}},
	"forgets attempts": {found: "it was delivered with attempt", settle: func(s *buggyStore, settlement *store.Settlement) bool {
		if settlement.Outcome == store.Retry && s.isFirst(settlement) {
			settlement.Outcome = store.Release
		}
		return true
	}},
	"counts interrupted attempts":      {found: "it was delivered with attempt", settle: confuse(store.Release, store.Retry)},
	"gives events up too early":        {found: "is a dead letter after 1 attempts", settle: confuse(store.Retry, store.Reject)},
	"finishes events that have failed": {found: "is no dead letter", settle: confuse(store.Retry, store.Acknowledge)},
}

// limitPerKey makes billing count the leases of a key, and keep no order.
func limitPerKey(n int) func(*plan) {
	return func(p *plan) { p.limits.group.Ordering, p.limits.group.MaxPerKey = rheo.OrderingNone, n }
}

// changeKeys hides from the consumer which events of a fetch belong together.
func changeKeys(keyOf func(*rheo.Delivery) string) func(context.Context, *buggyStore, []*rheo.Delivery) ([]*rheo.Delivery, error) {
	return func(_ context.Context, _ *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
		for _, d := range deliveries {
			d.Key = keyOf(d)
		}
		return deliveries, nil
	}
}

// leaveOutFirst gives the first event of a fetch back, if the fetch has a later one with the same key.
func leaveOutFirst(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
	first, others := deliveries[0], deliveries[1:]
	release := store.Settlement{Lease: first.Lease, Outcome: store.Release}
	if !slices.ContainsFunc(others, func(d *rheo.Delivery) bool { return d.Key == first.Key }) || !s.isFirst(&release) {
		return deliveries, nil
	}
	_, err := s.Store.Settle(ctx, store.SettleRequest{Stream: streamName, Group: billing, Settlements: []store.Settlement{release}})
	return others, err
}

// endFirstLeases lets the leases of the first fetch end at once, and leases their events again.
func endFirstLeases(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
	if s.fetches.Add(1) > 1 {
		return deliveries, nil
	}
	if err := s.renew(ctx, deliveries, time.Millisecond); err != nil {
		return nil, err
	}
	<-time.After(2 * time.Millisecond)
	again, _, err := s.Store.Fetch(ctx, store.FetchRequest{
		Stream: streamName, Group: billing, Partitions: []int{deliveries[0].Partition}, Max: 1, LeaseDuration: time.Hour,
	})
	return append(deliveries, again...), err
}

// skipEvents acknowledges some events that nobody has handled.
func skipEvents(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
	skipped := store.SettleRequest{Stream: streamName, Group: billing}
	deliveries = slices.DeleteFunc(deliveries, func(d *rheo.Delivery) bool {
		isSkipped := d.Type == healthy && d.Sequence%100 == 0
		if isSkipped {
			skipped.Settlements = append(skipped.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
		}
		return isSkipped
	})
	if len(skipped.Settlements) == 0 {
		return deliveries, nil
	}
	_, err := s.Store.Settle(ctx, skipped)
	return deliveries, err
}

// confuse makes the store do something else than it was asked for.
func confuse(asked, done store.Outcome) func(*buggyStore, *store.Settlement) bool {
	return func(_ *buggyStore, settlement *store.Settlement) bool {
		if settlement.Outcome == asked {
			settlement.Outcome = done
		}
		return true
	}
}

type buggyStore struct {
	rheo.Store
	bug     bug
	fetches atomic.Int64 // that have found events
	seen    sync.Map     // see isFirst
}

func (s *buggyStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.Store.(store.Notifier).Notify(stream)
}

func (s *buggyStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := s.Store.Fetch(ctx, r)
	switch {
	case len(deliveries) > 0 && s.bug.fetch != nil:
		deliveries, err = s.bug.fetch(ctx, s, deliveries)
	case len(deliveries) == 0 && err == nil && s.bug.retriesLast:
		_, err = s.Repair(ctx, store.RepairRequest{Stream: r.Stream, Group: r.Group, Action: store.RetryNow})
	}
	return deliveries, report, err
}

func (s *buggyStore) SetOrdering(ctx context.Context, stream, group string, ordering rheo.Ordering) error {
	if s.bug.keepsOrdering {
		return nil
	}
	return s.Store.(rheo.Reorderer).SetOrdering(ctx, stream, group, ordering)
}

func (s *buggyStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	results := make([]error, len(r.Settlements))
	var indexes []int
	changed := r
	changed.Settlements = nil
	for i, settlement := range r.Settlements {
		if s.bug.retriesLast && settlement.Outcome == store.Retry && s.isFirst(&settlement) {
			settlement.Delay = time.Hour
		}
		if s.bug.settle == nil || s.bug.settle(s, &settlement) {
			changed.Settlements, indexes = append(changed.Settlements, settlement), append(indexes, i)
		}
	}
	if len(indexes) == 0 {
		return results, nil
	}
	changedResults, err := s.Store.Settle(ctx, changed)
	if err != nil {
		return nil, err // results would say that all are settled
	}
	for i, result := range changedResults {
		results[indexes[i]] = result
	}
	return results, nil
}

// renew makes the leases end after d, and no longer alone.
func (s *buggyStore) renew(ctx context.Context, deliveries []*rheo.Delivery, d time.Duration) error {
	r := store.RenewRequest{Stream: streamName, Group: billing, LeaseDuration: d}
	for _, delivery := range deliveries {
		lease := delivery.Lease
		lease.Alone = false
		r.Leases = append(r.Leases, lease)
	}
	_, err := s.Store.Renew(ctx, r)
	return err
}

// isFirst returns true once for each event.
func (s *buggyStore) isFirst(settlement *store.Settlement) bool {
	_, isSeen := s.seen.LoadOrStore(place{0, uint8(settlement.Lease.Partition), uint32(settlement.Lease.Sequence)}, true)
	return !isSeen
}

// A campaign finds each of these bugs.
func TestPlantedBugs(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	for name, b := range bugs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCampaign(t, newSite(t, cmp.Or(b.store, fileStore)), cmp.Or(b.events, 400), 5*time.Minute)
			c.Seed = 1
			c.Bug = name
			err := c.runPlan(t)
			if err == nil || !strings.Contains(err.Error(), b.found) {
				t.Errorf("the campaign has found %s, want %q", shorten(err), b.found)
			}
		})
	}
}
