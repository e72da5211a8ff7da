package storetest_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// simpleFetch is a fetch under way.
type simpleFetch struct {
	*simpleStore
	store.FetchRequest
	stream     *simpleStream
	group      *simpleGroup
	deliveries []*rheo.Delivery
	report     store.FetchReport
}

func (b *simpleStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := b.fetchEvents(ctx, r)
	if err != nil || b.has("missing events are delivered") {
		return deliveries, report, err
	}
	var returned []*rheo.Delivery
	var others []store.Settlement
	bytes := 0
	for _, d := range deliveries {
		switch {
		case r.MaxBytes > 0 && bytes >= r.MaxBytes:
			others = append(others, store.Settlement{Lease: d.Lease, Outcome: store.Release})
		case d.Payload == nil: // the event was erased or trimmed
			others = append(others, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
			report.Skipped++
		default:
			returned = append(returned, d)
			bytes += storequery.EventBytes(&d.Event)
		}
	}
	if len(others) > 0 {
		_, err = b.Settle(ctx, store.SettleRequest{Stream: r.Stream, Group: r.Group, Settlements: others})
	}
	return returned, report, err
}

func (b *simpleStore) fetchEvents(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	s, g, err := b.lock(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	defer b.mu.Unlock()
	if g.pause.IsActive(b.now()) && !b.has("a fetch ignores a pause") {
		return nil, store.FetchReport{}, nil
	}
	partitions := r.Partitions
	if len(partitions) == 0 || b.has("a fetch ignores its partitions") {
		partitions = nil
		for p := range s.log {
			partitions = append(partitions, p)
		}
	}
	g.turn++
	if r.Alone && !b.has("a fetch returns several suspects") {
		r.Max = 1
	}
	if b.has("a fetch returns too much") {
		r.Max *= 2
	}
	if stored, _ := g.config.Filter.Predicates(); !b.has("the filter of the caller counts") {
		r.Where = storekit.FilterOf(r, stored)
	}
	f := &simpleFetch{simpleStore: b, FetchRequest: r, stream: s, group: g}
	for i := range partitions {
		p := partitions[(i+g.turn)%len(partitions)]
		if b.has("the first partition comes first") {
			p = partitions[i]
		}
		due := f.dueSequences(p)
		if b.has("a fetch ends after it has found a suspect") && f.report.SuspectDue {
			break
		}
		for _, sequence := range due {
			if len(f.deliveries) < r.Max {
				f.deliveries = append(f.deliveries, f.leaseEvent(place{p, sequence}))
			}
		}
	}
	if b.has("dead letters are not reported") {
		f.report.Dead = nil
	}
	return f.deliveries, f.report, nil
}

// dueSequences returns the events of a partition that the fetch may return, in order. It hides suspects and makes dead letters.
func (f *simpleFetch) dueSequences(p int) []int64 {
	now, open := f.now(), f.group.openSequences(p)
	ordered := f.group.config.Ordering == rheo.OrderingPartition && !f.has("the ordering is ignored")
	for _, sequence := range open {
		e := f.group.events[place{p, sequence}]
		if ordered && e.leased && now.Before(e.at) && !f.has("an ordered partition has several batches in flight") {
			return nil
		}
	}
	var due []int64
	keys := f.countKeys(p)
	for _, sequence := range open {
		e := f.group.events[place{p, sequence}]
		if e.leased && now.Before(e.at) && !ordered {
			continue
		}
		if ordered && len(due) > 0 && f.wouldHide(e) {
			return due
		}
		if !keys.isFree(sequence) || f.wouldHide(e) && keys.followsAny(sequence, due) {
			keys.add(sequence, false)
			f.report.KeyWaits = true
			continue
		}
		found := f.examine(e, place{p, sequence})
		if found != isDead {
			keys.add(sequence, found == isDue)
		}
		if found == isSuspect {
			f.endOldLeases(place{p, sequence})
		}
		if found == isDue {
			due = append(due, sequence)
		}
		if ordered && (found == isLater && !f.has("a delay holds up nothing") || found == isSuspect && !f.has("a suspect holds up nothing")) {
			return due
		}
	}
	allDue := due
	due = f.takeTurns(p, allDue, !f.OpenFirst)
	for _, sequence := range allDue {
		if !slices.Contains(due, sequence) {
			keys.add(sequence, false) // no new event may pass it
		}
	}
	fresh := keys.choose(f.findNew(p, len(due)), f.Max-len(f.deliveries)-len(due))
	if len(fresh) == 0 { // no new event can use the room, for example because their keys are busy
		due = f.takeTurns(p, allDue, false)
	}
	switch {
	case f.Alone && !f.has("a fetch of suspects returns new events"):
		return due
	case f.has("new events come first"):
		return append(fresh, due...)
	case f.has("the highest sequence comes first"):
		slices.Reverse(due)
	}
	return append(due, fresh...)
}

// takeTurns returns the due events for which the fetch has room, if many events wait for a time or for their keys.
func (f *simpleFetch) takeTurns(p int, due []int64, sparesRoom bool) []int64 {
	limit, inOrder := f.keyLimit()
	turns, latest := make(map[int64]time.Time), make(map[string]time.Time)
	for _, sequence := range due {
		at, key := f.group.events[place{p, sequence}].at, f.findEvent(f.stream, place{p, sequence}).Key
		if inOrder && key != "" && at.Before(latest[key]) {
			at = latest[key]
		}
		turns[sequence], latest[key] = at, at
	}
	delayed := slices.DeleteFunc(f.group.openSequences(p), func(sequence int64) bool {
		return !f.group.events[place{p, sequence}].isDelayed
	})
	hasBacklogs := limit < math.MaxInt && len(f.group.openSequences(p)) > ledger.FewDelayed && !f.has("backlogs starve small keys")
	if len(delayed) <= ledger.FewDelayed && !hasBacklogs || f.Alone || f.group.config.Ordering == rheo.OrderingPartition {
		return due
	}
	room := f.Max - len(f.deliveries)
	if sparesRoom && !f.has("delayed events starve new ones") {
		room -= min((room+f.group.turn%2)/2, len(f.stream.log[p])-int(f.group.cursor[p]))
	}
	chosen := slices.Clone(due)
	if !f.has("delayed events come by their sequence") {
		slices.SortStableFunc(chosen, func(a, b int64) int { return turns[a].Compare(turns[b]) })
	}
	return slices.Sorted(slices.Values(chosen[:max(0, min(room, len(chosen)))]))
}

// finding says how a fetch treats an event.
type finding int

const (
	isDue finding = iota
	isLater
	isSuspect
	isDead
)

func (f *simpleFetch) examine(e *simpleEvent, at place) finding {
	now := f.now()
	strikes := f.countStrikes(e)
	suspect := strikes >= 2 && !f.has("there are no suspects")
	waits := now.Before(e.at)
	if f.Alone && suspect && !e.leased {
		waits = now.Add(30 * time.Second).Before(e.at)
	}
	switch {
	case waits:
		return isLater
	case f.has("only a fetch enforces the attempts") && !e.leased && e.attempt > 0:
		e.giveUp(now, e.reason)
		return isDead
	case strikes >= 10, f.has("suspects become dead letters") && strikes >= 2:
		e.expire(strikes)
		e.giveUp(now, ledger.ReasonProcessEnded)
		f.report.Dead = append(f.report.Dead, store.DeadRange{
			Partition: at.partition, Range: store.Range{From: at.sequence, To: at.sequence}, Attempts: e.attempt, Reason: e.reason,
		})
		return isDead
	case f.Alone && !suspect && !f.has("a fetch of suspects returns other events"):
		return isLater
	case suspect && !f.Alone:
		e.expire(strikes)
		f.report.SuspectDue = !f.has("suspects are not reported")
		if !f.has("every fetch reports suspects") {
			e.at = now.Add(30 * time.Second)
		}
		return isSuspect
	}
	return isDue
}

func (f *simpleFetch) wouldHide(e *simpleEvent) bool {
	strikes := f.countStrikes(e)
	return !f.Alone && strikes >= 2 && strikes < 10
}

// countStrikes returns the strikes of an event, with that of a lease that has expired.
func (b *simpleStore) countStrikes(e *simpleEvent) int {
	switch {
	case !e.leased || b.now().Before(e.at):
		return e.strikes
	case e.alone && !b.has("every lease that expires gives one strike"), b.has("every lease that expires gives four strikes"):
		return e.strikes + 4
	}
	return e.strikes + 1
}

// expire ends a lease without an answer.
func (e *simpleEvent) expire(strikes int) {
	if e.leased {
		e.leased, e.leaseID, e.strikes = false, "", strikes
		e.attempt--
	}
}

// giveUp makes a dead letter.
func (e *simpleEvent) giveUp(now time.Time, reason string) {
	e.dead, e.leased, e.at, e.leaseID, e.reason = true, false, now, "", reason
}

func (f *simpleFetch) leaseEvent(at place) *rheo.Delivery {
	e := f.group.events[at]
	if e == nil {
		e = &simpleEvent{}
	}
	f.endOldLeases(at)
	if !f.has("two consumers get the same event") || at.sequence != 2 || e.attempt > 0 {
		f.group.events[at] = e
		f.group.cursor[at.partition] = max(f.group.cursor[at.partition], at.sequence)
	}
	if f.has("an expired lease costs an attempt") && e.leased {
		e.attempt++
	}
	e.expire(f.countStrikes(e))
	e.attempt++
	e.isDelayed = false
	e.leased, e.at, e.consumer, e.alone = true, f.now().Add(f.LeaseDuration), f.Consumer, f.Alone
	if f.has("leases never expire") {
		e.at = e.at.Add(1000 * time.Hour)
	}
	if f.has("all leases last equally long") {
		e.at = f.now().Add(30 * time.Second)
	}
	f.leases++
	e.leaseID = fmt.Sprint("lease ", f.leases)
	if f.has("a lease is known by its attempt") {
		e.leaseID = fmt.Sprintf("%d/%d/%d", at.partition, at.sequence, e.attempt)
	}
	d := &rheo.Delivery{
		Event: f.findEvent(f.stream, at), Group: f.Group, Attempt: e.attempt, LastError: e.reason,
		Lease: store.Lease{ID: e.leaseID, Receipt: receiptOf(at), Partition: at.partition, Sequence: at.sequence, ExpiresAt: e.at, Alone: f.Alone},
	}
	if f.stream.removed[at] && !f.has("deleted events are not counted") {
		f.group.missed[at.partition]++
		f.report.Missed++
		f.report.Deleted++
	}
	if f.has("the last error is forgotten") {
		d.LastError = ""
	}
	if f.has("deliveries have no metadata") {
		d.Metadata = nil
	}
	return d
}
