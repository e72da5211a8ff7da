package storetest

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Concurrent calls have no single correct result to compare against. The workload therefore records when each call
// started and ended, and history_check.go checks that history afterwards.

// A span records when a call ran, both in logical time (a counter that every call increments) and by the clock. If two
// spans overlap, the store may have executed the calls in either order.
type span struct {
	from, to     int64
	began, ended time.Time
}

func (a span) String() string {
	return fmt.Sprintf("between %d and %d, %s and %s", a.from, a.to, a.began.UTC().Format(time.TimeOnly), a.ended.UTC().Format(time.TimeOnly))
}

func (a span) isBefore(b span) bool { return a.to < b.from }

// recordedDelivery is a delivery together with every call that its consumer made on it. A consumer makes one call at a
// time.
type recordedDelivery struct {
	*rheo.Delivery
	fetch    span
	leasedAt time.Time // by the store's clock
	renewals []recordedRenewal
	settles  []recordedSettle
}

type recordedRenewal struct {
	span
	expires time.Time // earliest possible expiry after the renewal
	err     error
}

type recordedSettle struct {
	span
	store.Settlement
	err error
}

func (d *recordedDelivery) successfulSettle() *recordedSettle {
	for i := range d.settles {
		if d.settles[i].err == nil {
			return &d.settles[i]
		}
	}
	return nil
}

// finalSettle returns the settlement that acknowledged or dead-lettered the event, or nil.
func (d *recordedDelivery) finalSettle() *recordedSettle {
	s := d.successfulSettle()
	if s == nil || s.Outcome == store.Release || s.Outcome == store.Retry {
		return nil
	}
	return s
}

// validUntil returns the earliest expiry that the lease could have had during the given call.
func (d *recordedDelivery) validUntil(during span) time.Time {
	until := d.Lease.ExpiresAt
	for _, r := range d.renewals {
		switch {
		case r.err != nil:
		case r.isBefore(during):
			until = r.expires
		case !during.isBefore(r.span) && r.expires.Before(until):
			until = r.expires
		}
	}
	return until
}

// expiredBefore reports whether d's lease had expired, unsettled, by the time the event was leased as x.
func (d *recordedDelivery) expiredBefore(x *recordedDelivery) bool {
	until := d.Lease.ExpiresAt
	for _, r := range d.renewals {
		if r.err == nil {
			until = r.expires
		}
	}
	// Some stores record times only to the millisecond.
	return d.successfulSettle() == nil && !x.leasedAt.Add(time.Millisecond).Before(until)
}

// compareDeliveries orders the deliveries of an event that was never replayed. The order of the replies isn't enough,
// because a fetch may return long after its lease has expired.
func compareDeliveries(a, b *recordedDelivery) int {
	switch {
	case a.Attempt != b.Attempt:
		return cmp.Compare(a.Attempt, b.Attempt)
	case a.expiredBefore(b):
		return -1
	case b.expiredBefore(a):
		return 1
	}
	return cmp.Compare(a.fetch.to, b.fetch.to)
}

type recordedFetch struct {
	span
	request    store.FetchRequest
	hasSkipped bool
}

type recordedReplay struct {
	span
	selects func(partition int, sequence int64) bool
}

type recordedInfo struct {
	span
	partitions []rheo.PartitionInfo
}

type recordedAppend struct {
	span
	stored   []rheo.Event
	repeated bool
}

type groupHistory struct {
	name       string
	config     rheo.GroupConfig
	replayed   bool // the workload may replay this group's events
	mu         sync.Mutex
	deliveries []*recordedDelivery
	dead       []store.DeadRange // as reported by fetches
	fetches    []recordedFetch
	replays    []recordedReplay
	infos      []recordedInfo
}

type history struct {
	*subject
	partitions int
	counter    atomic.Int64
	mu         sync.Mutex
	appends    []recordedAppend
	ids        []string   // every event appended so far
	logs       [][]string // final event IDs, per partition
	groups     []*groupHistory
}

func (h *history) recordCall(call func() error) (span, error) {
	var s span
	s.from = h.counter.Add(1)
	s.began = h.clock.Now()
	err := call()
	s.ended = h.clock.Now()
	s.to = h.counter.Add(1)
	return s, err
}

// A process makes calls through its own store instance, and records them in the shared history.
type process struct {
	*history
	store rheo.Store
}

func (p process) appendBatch(events []rheo.Event, repeated bool) error {
	var stored []rheo.Event
	var duplicates int
	s, err := p.recordCall(func() (err error) {
		stored, duplicates, err = p.tryAppend(p.store, nil, events...)
		return err
	})
	if err != nil {
		return err
	}
	if repeated && duplicates != len(events) || !repeated && duplicates > 0 {
		return fmt.Errorf("%d of %d events were duplicates; appended before: %v", duplicates, len(events), repeated)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appends = append(p.appends, recordedAppend{s, stored, repeated})
	p.ids = append(p.ids, idsOf(stored)...)
	return nil
}

func (p process) fetchBatch(g *groupHistory, r store.FetchRequest) ([]*recordedDelivery, error) {
	var deliveries []*rheo.Delivery
	var report store.FetchReport
	s, err := p.recordCall(func() (err error) {
		deliveries, report, err = p.tryFetchReport(p.store, g.name, r)
		return err
	})
	if err != nil {
		return nil, err
	}
	recorded := make([]*recordedDelivery, len(deliveries))
	for i, d := range deliveries {
		recorded[i] = &recordedDelivery{Delivery: d, fetch: s, leasedAt: d.Lease.ExpiresAt.Add(-cmp.Or(r.LeaseDuration, leaseDuration))}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.fetches = append(g.fetches, recordedFetch{span: s, request: r, hasSkipped: report.Skipped > 0})
	g.deliveries = append(g.deliveries, recorded...)
	g.dead = append(g.dead, report.Dead...)
	return recorded, nil
}

func (p process) renewBatch(g *groupHistory, duration time.Duration, deliveries []*recordedDelivery) error {
	leases := make([]store.Lease, len(deliveries))
	for i := range deliveries {
		leases[i] = deliveries[i].Lease
	}
	var results []error
	s, err := p.recordCall(func() (err error) {
		results, err = p.store.Renew(p.Context(), store.RenewRequest{Stream: p.stream.Name(), Group: g.name, Leases: leases, LeaseDuration: duration})
		return err
	})
	if err != nil {
		return err
	}
	for i, err := range results {
		deliveries[i].renewals = append(deliveries[i].renewals, recordedRenewal{s, s.began.Add(duration), err})
	}
	return nil
}

func (p process) settleBatch(g *groupHistory, deliveries []*recordedDelivery, settlements []store.Settlement) error {
	for i := range deliveries {
		settlements[i].Lease = deliveries[i].Lease
	}
	var results []error
	s, err := p.recordCall(func() (err error) {
		results, err = p.store.Settle(p.Context(), store.SettleRequest{Stream: p.stream.Name(), Group: g.name, Settlements: settlements})
		return err
	})
	if err != nil {
		return err
	}
	for i, err := range results {
		deliveries[i].settles = append(deliveries[i].settles, recordedSettle{s, settlements[i], err})
	}
	return nil
}

func (p process) replayEvents(g *groupHistory, filter rheo.Filter, selects func(partition int, sequence int64) bool) error {
	s, err := p.recordCall(func() error {
		_, err := groupIn(p.store, p.stream.Name(), g.name).Replay(p.Context(), filter)
		return err
	})
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replays = append(g.replays, recordedReplay{s, selects})
	return nil
}

func (p process) describeGroup(g *groupHistory) error {
	var info rheo.GroupInfo
	s, err := p.recordCall(func() (err error) {
		info, err = groupIn(p.store, p.stream.Name(), g.name).Info(p.Context())
		return err
	})
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.infos = append(g.infos, recordedInfo{s, info.Partitions})
	return nil
}
