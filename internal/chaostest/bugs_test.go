package chaostest_test

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// bug is something that a store does wrong in the group billing. It has one of the three functions.
type bug struct {
	found  string // what a campaign says about it
	store  string // default: the file store
	events int    // default: 1000
	// configure changes the groups.
	configure func(*rheo.GroupConfig)
	// fetch changes what was fetched.
	fetch func(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error)
	// settle changes how an event is settled. If it returns false, the lease stays, although the store says otherwise.
	settle func(s *buggyStore, settlement *store.Settlement) bool
}

var bugs = map[string]bug{
	// The order of keys:
	"ignores keys": {
		found: "was finished before", events: 400, configure: limitPerKey(0),
	},
	"passes an event that waits for its retry": {
		found: "was finished before", events: 400, configure: limitPerKey(1),
	},
	"gives a key to two processes": {
		found: "two processes had", events: 400, store: sqliteStore, configure: limitPerKey(0),
	},
	"leaves out the first event of a key": {
		found: "was handled before", events: 400, fetch: leaveOutFirst,
	},
	"handles the events of a key side by side": {
		found: "was handled before", events: 400, fetch: changeKeys(func(d *rheo.Delivery) string { return d.ID }),
	},
	"goes on after an event has failed": {
		found: "was finished before", events: 400, fetch: changeKeys(func(d *rheo.Delivery) string { return d.Key + d.Type }),
	},

	// Leases and attempts:
	"skips events": {found: "no handler has succeeded", fetch: skipEvents},
	"delivers events twice": {found: "it was delivered again", fetch: func(
		_ context.Context, s *buggyStore, deliveries []*rheo.Delivery,
	) ([]*rheo.Delivery, error) {
		second := s.latest
		s.latest = nil
		for _, d := range deliveries {
			if again := *d; d.Sequence%20 == 0 {
				s.latest = append(s.latest, &again)
			}
		}
		return append(deliveries, second...), nil
	}},
	"ends leases too early": {found: "it was delivered again before its lease was over", fetch: func(
		ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery,
	) ([]*rheo.Delivery, error) {
		return deliveries, s.renew(ctx, deliveries, time.Millisecond)
	}},
	"forgets who was alone": {found: "it has ended its process", fetch: func(
		ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery,
	) ([]*rheo.Delivery, error) {
		return deliveries, s.renew(ctx, deliveries, time.Minute)
	}},
	"loses acknowledgements": {found: "it was delivered again after it was acknowledged", settle: func(
		s *buggyStore, settlement *store.Settlement,
	) bool {
		return settlement.Outcome != store.Acknowledge || settlement.Lease.Sequence%50 != 0 || !s.isFirst(settlement)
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

// limitPerKey makes the groups count the leases of a key, and keep no order.
func limitPerKey(n int) func(*rheo.GroupConfig) {
	return func(c *rheo.GroupConfig) { c.Ordering, c.MaxPerKey = rheo.OrderingNone, n }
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
	_, err := s.Store.Settle(ctx, store.SettleRequest{Stream: streamName, Group: groups[0], Settlements: []store.Settlement{release}})
	return others, err
}

// skipEvents acknowledges some events that nobody has handled.
func skipEvents(ctx context.Context, s *buggyStore, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
	skipped := store.SettleRequest{Stream: streamName, Group: groups[0]}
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
	bug    bug
	latest []*rheo.Delivery // of the latest fetch
	seen   sync.Map         // see isFirst
}

func (s *buggyStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.Store.(store.Notifier).Notify(stream)
}

func (s *buggyStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := s.Store.Fetch(ctx, r)
	if len(deliveries) > 0 && r.Group == groups[0] && s.bug.fetch != nil {
		deliveries, err = s.bug.fetch(ctx, s, deliveries)
	}
	return deliveries, report, err
}

func (s *buggyStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if r.Group != groups[0] || s.bug.settle == nil {
		return s.Store.Settle(ctx, r)
	}
	results := make([]error, len(r.Settlements))
	var indexes []int
	changed := r
	changed.Settlements = nil
	for i, settlement := range r.Settlements {
		if s.bug.settle(s, &settlement) {
			changed.Settlements, indexes = append(changed.Settlements, settlement), append(indexes, i)
		}
	}
	if len(indexes) == 0 {
		return results, nil
	}
	changedResults, err := s.Store.Settle(ctx, changed)
	for i, result := range changedResults {
		results[indexes[i]] = result
	}
	return results, err
}

// renew makes the leases end after d, and no longer alone.
func (s *buggyStore) renew(ctx context.Context, deliveries []*rheo.Delivery, d time.Duration) error {
	r := store.RenewRequest{Stream: streamName, Group: groups[0], LeaseDuration: d}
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
	for name, b := range bugs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := runCampaign(t, cmp.Or(b.store, fileStore), 1, cmp.Or(b.events, 1000), name, 5*time.Minute)
			if err == nil || !strings.Contains(err.Error(), b.found) {
				t.Errorf("the campaign has found %v, want %q", err, b.found)
			}
		})
	}
}
