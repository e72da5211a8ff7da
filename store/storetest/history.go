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

// If calls run at the same time, there is no single right result to compare with. So the workload records each call
// with the moments at which it began and ended, and history_check.go judges the record afterwards. This file has the
// record.

// span says when a call ran: by a counter that every call increases, and by the clock. If one span ends before another begins,
// the calls ran one after the other. Otherwise the store may have run them in any order.
type span struct {
	from, to     int64
	began, ended time.Time
}

func (a span) String() string {
	return fmt.Sprintf("between %d and %d, %s and %s", a.from, a.to, a.began.UTC().Format(time.TimeOnly), a.ended.UTC().Format(time.TimeOnly))
}

func (a span) isBefore(b span) bool { return a.to < b.from }

// recordedDelivery is a delivery with all that its consumer did. A consumer makes one call at a time.
type recordedDelivery struct {
	*rheo.Delivery
	fetch    span
	leasedAt time.Time // by the clock of the store
	renewals []recordedRenewal
	settles  []recordedSettle
}

type recordedRenewal struct {
	span
	expires time.Time // the earliest end that the lease can have after the renewal
	err     error
}

type recordedSettle struct {
	span
	store.Settlement
	err error
}

// successfulSettle returns the settle that ended the lease, or nil.
func (d *recordedDelivery) successfulSettle() *recordedSettle {
	for i := range d.settles {
		if d.settles[i].err == nil {
			return &d.settles[i]
		}
	}
	return nil
}

// finalSettle returns the settle that finished the event or made a dead letter of it, or nil.
func (d *recordedDelivery) finalSettle(maxAttempts int) *recordedSettle {
	s := d.successfulSettle()
	if s == nil || s.Outcome == store.Release || s.Outcome == store.Retry && d.Attempt < maxAttempts {
		return nil
	}
	return s
}

// validUntil returns the earliest end that the lease can have during a call.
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

// expiredBefore reports whether the lease expired and the event was then delivered as x.
func (d *recordedDelivery) expiredBefore(x *recordedDelivery) bool {
	until := d.Lease.ExpiresAt
	for _, r := range d.renewals {
		if r.err == nil {
			until = r.expires
		}
	}
	return d.successfulSettle() == nil && !x.leasedAt.Add(time.Millisecond).Before(until) // some stores keep their times no better
}

// compareDeliveries sorts the deliveries of an event that was not replayed. The reply to a fetch may come long after its lease has
// expired.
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
	repeated bool // the same events had been appended before
}

// groupHistory has all calls on one group.
type groupHistory struct {
	name       string
	config     rheo.GroupConfig
	replayed   bool // there may be replays
	mu         sync.Mutex
	deliveries []*recordedDelivery
	dead       []store.DeadRange // that fetches have reported
	fetches    []span
	replays    []recordedReplay
	infos      []recordedInfo
}

// history has all calls on the stream of a case.
type history struct {
	*subject
	partitions int
	counter    atomic.Int64
	mu         sync.Mutex
	appends    []recordedAppend
	ids        []string   // of all events so far
	logs       [][]string // the IDs in each partition, at the end
	groups     []*groupHistory
}

// recordCall makes a call and returns when it ran.
func (h *history) recordCall(call func() error) (span, error) {
	var s span
	s.from = h.counter.Add(1)
	s.began = h.clock.Now()
	err := call()
	s.ended = h.clock.Now()
	s.to = h.counter.Add(1)
	return s, err
}

// process makes calls on its own store and records them.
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
	g.fetches = append(g.fetches, s)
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

// settleBatch settles each delivery with the settlement at the same index.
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
