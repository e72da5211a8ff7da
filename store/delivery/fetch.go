package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file chooses the partitions of a fetch, and the way to get their ledgers. It tries the cheapest way first:
//
//	claimCached     the cached ledgers have enough events: swap them, without a read
//	claimDue        ask the store which partitions have work, and swap their ledgers
//	claimFromStore  others were faster, or the store cannot swap: lock the ledgers
//
// All three call claimEvents (claim.go) to choose the events. Then finishBatch (batch.go) reads them.

// Fetch implements [rheo.Store].
func (e *Engine) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	var report store.FetchReport
	deliveries, err := withGroup(ctx, e, r.Stream, r.Group, func(g *Group) ([]*rheo.Delivery, error) {
		if err := storekit.CheckGroupID(r.GroupID, g.options.ID); err != nil {
			return nil, err
		}
		f := &fetch{Group: g, request: r, report: &report}
		err := f.leaseEvents(ctx)
		report.Limits = g.config.Load().limits
		if err != nil || f.batch == nil {
			g.noteFetch(0, f.request.Max)
			return nil, err
		}
		deliveries, err := f.finishBatch(ctx)
		g.noteFetch(len(deliveries), f.request.Max)
		return deliveries, markAmbiguous(err, true)
	})
	if report.SuspectDue || len(report.Dead) > 0 || report.Skipped > 0 {
		err = nil // if the error lasts, the next fetch returns it
	}
	return deliveries, report, err
}

// fetch is a fetch under way. It ends with the first step that leases or skips events.
type fetch struct {
	*Group
	request store.FetchRequest
	report  *store.FetchReport
	start   int    // the partition to try first
	batch   *batch // the events that were leased; nil before

	// selections has the new events that the filter selects, by partition. SelectedBy is the configuration that has this filter.
	selections map[int]*ledger.Selection
	selectedBy string
	// isOutdated says that a claim lacked a selection or keys, because another call was faster. So there may be more to fetch.
	isOutdated bool
	// hasSibling is true if another fetch of this process was under way when this one began.
	hasSibling bool
	// lostRaces counts the swaps that have failed, if the database may lease new events instead.
	lostRaces int
}

func (f *fetch) hasResult() bool { return f.batch != nil || f.report.Skipped > 0 }

func (f *fetch) hasFilter(c *config) bool { return len(storekit.FilterOf(f.request, c.where)) > 0 }

// leaseEvents tries the partitions, from another one each time, so that a busy partition cannot starve the others.
func (f *fetch) leaseEvents(ctx context.Context) error {
	f.hasSibling = f.fetching.Add(1) > 1
	defer f.fetching.Add(-1)
	f.request.Max = f.sizes.LimitCount(f.request)
	partitions := f.all
	if len(f.request.Partitions) > 0 {
		partitions = slices.Compact(slices.Sorted(slices.Values(f.request.Partitions)))
	}
	if err := f.checkPartitions(partitions); err != nil {
		return err
	}
	f.start = partitions[f.fetchCount.Add(1)%uint64(len(partitions))]
	err := f.claimCached(ctx, partitions)
	for f.isOutdated = true; err == nil && f.isOutdated && !f.hasResult(); {
		f.isOutdated = false
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if f.swapper != nil || f.isIdle.Load() || f.hasFilter(f.config.Load()) {
			err = f.claimDue(ctx, partitions)
		} else {
			err = f.claimFromStore(ctx, partitions, false) // the lock is probably needed anyway
		}
	}
	f.isIdle.Store(!f.hasResult())
	return err
}

func (f *fetch) newQuery(partitions []int) *Query {
	due := &Due{Start: f.start, Max: f.request.Max, HasFilter: f.hasFilter(f.config.Load())}
	if f.request.Alone {
		due.Ahead = ledger.SuspectDelay // a suspect may be hidden for so long
	}
	return &Query{Partitions: partitions, Due: due, WithConfig: true, WithBounds: true}
}

// claimCached claims events without asking what is due, if the cached ledgers have enough of them.
func (f *fetch) claimCached(ctx context.Context, partitions []int) (err error) {
	s := &step{config: f.config.Load(), reader: f.storage}
	if f.swapper == nil || f.request.Alone || f.hasFilter(s.config) || !f.lastLook.MaySkip(f.options.Clock.Now()) {
		return nil
	}
	if f.isShared.Load() && f.mayLeaseNew(partitions) || f.hasQueue() {
		return nil
	}
	if s.now, err = f.storage.Now(ctx); err != nil {
		return err
	}
	var locked []int
	var ends []int64
	defer func() { f.unlockPartitions(locked) }()
	wanted := int64(f.request.Max)
	for number := range f.newQuery(partitions).InTurn() {
		p := &f.partitions[number]
		if !p.swapLock.TryLock() {
			continue // another call uses the partition, so it is not left out
		}
		locked = append(locked, number)
		cached := p.cached.Swap(nil)
		if cached == nil {
			break
		}
		s.ledgers = append(s.ledgers, cached.newChange())
		last := cached.Last
		if f.options.Appended != nil && !s.config.settings.NeedsKeys() { // keys that were read beyond the end of the log would be wrong
			last = max(last, f.options.Appended[number].Load())
		}
		ends = append(ends, last)
		n, isKnown := s.countCached(cached.Ledger, last, p.knownEnd())
		wanted -= n
		if wanted <= 0 {
			for i, c := range s.ledgers {
				if ends[i] > c.Last {
					c.Last = ends[i]
					c.Passed = ends[i]
				}
			}
			return f.claimBySwap(ctx, s, new(attempt))
		}
		if !isKnown || len(locked) == MaxDue {
			break
		}
	}
	f.cacheLedgers(s.ledgers)
	return nil
}

// countCached returns how many events a cached ledger has for a fetch at least. The fetch may lease up to the sequence last, and end is the highest that
// a read has seen. IsKnown is false if the partition has events that only a read can find.
func (s *step) countCached(l *ledger.Ledger, last, end int64) (n int64, isKnown bool) {
	now := s.now.UnixMicro()
	switch {
	case l.HasExpired(now):
		return 0, false
	case s.config.settings.Ordered && l.Held() > now:
		return 0, true
	case last > l.Cursor():
		return last - l.Cursor(), true
	case l.Due() <= now:
		return 1, true
	}
	return 0, end <= l.Cursor()
}

// claimDue asks which partitions have something to fetch, and claims events in a few of them at a time.
func (f *fetch) claimDue(ctx context.Context, partitions []int) error {
	for len(partitions) > 0 && !f.hasResult() {
		q := f.newQuery(partitions)
		began := f.ticks.Add(1)
		q.Due.Cached = f.largeVersions()
		due, err := f.loadDue(ctx, q, began)
		if err != nil {
			return err
		}
		if f.hasResult() {
			f.lastLook.Set(f.options.Clock.Now())
			return nil
		}
		config, err := f.useConfig(due.Config)
		if err != nil || config.pause.IsActive(due.Now) {
			return err
		}
		f.lastLook.Set(f.options.Clock.Now())
		sortRows(q, due.Rows)
		for i := range due.Rows {
			f.checkEnd(&due.Rows[i], began)
		}
		if err := f.claimRows(ctx, q, &due, config, began); err != nil || !due.More {
			return err
		}
		partitions = without(partitions, partitionsOf(due.Rows))
	}
	return nil
}

// claimRows claims events in the partitions of a snapshot whose read began at the given tick. It waits for other processes only if it has no choice.
func (f *fetch) claimRows(ctx context.Context, q *Query, due *Snapshot, config *config, began uint64) error {
	var contended []int
	for rows := due.Rows; len(rows) > 0 && !f.hasResult(); {
		some := Snapshot{Now: due.Now, Reader: due.Reader}
		isQueued := f.hasQueue() && !f.mayLeaseNew(q.Partitions)
		most := len(rows)
		if isQueued {
			most = 1 // see updateInQueue
		}
		for len(some.Rows) < most && some.Add(q, rows[len(some.Rows)]) {
			continue
		}
		rows = rows[len(some.Rows):]
		err := f.selectEvents(ctx, config, some.Rows)
		// After an empty fetch, all events may wait for their keys. A swap finds that out without making the queue longer.
		locksAtOnce := f.swapper == nil || isQueued && !f.isIdle.Load()
		if err == nil && locksAtOnce {
			err = f.claimFromStore(ctx, partitionsOf(some.Rows), false)
		} else if err == nil {
			var left []int
			left, err = f.swapRows(ctx, q, &some, began)
			if err == nil && isQueued {
				err = f.claimFromStore(ctx, left, false)
			} else {
				contended = append(contended, left...)
			}
		}
		if err != nil {
			return err
		}
	}
	if len(contended) > 0 && f.mayLeaseNew(q.Partitions) && f.lostRaces < maxLostRaces {
		f.lostRaces++
		f.isOutdated = true
		return nil
	}
	slices.Sort(contended)
	return f.claimFromStore(ctx, contended, false)
}

// swapRows claims events on the ledgers of a snapshot. It returns the partitions that must be read again.
func (f *fetch) swapRows(ctx context.Context, q *Query, due *Snapshot, began uint64) (left []int, err error) {
	partitions := partitionsOf(due.Rows)
	var a attempt
	err = func() error {
		if err := f.lockPartitions(ctx, partitions); err != nil {
			return err
		}
		defer f.unlockPartitions(partitions)
		left = f.useCached(due, began)
		s, err := f.newStep(q, due)
		if err != nil {
			return err
		}
		now, err := f.storage.Now(ctx) // the time that the fetch has waited must not shorten the leases
		if err != nil {
			return err
		}
		if now.After(s.now) {
			s.now = now
		}
		s.write.Merges = f.wantsOnlyDue(q, s)
		err = f.claimBySwap(ctx, s, &a)
		left = append(left, s.conflicts()...)
		return err
	}()
	if err != nil || len(a.expired) == 0 {
		return left, err
	}
	return without(partitions, a.expired), f.claimFromStore(ctx, a.expired, true)
}

// useCached gives rows their cached ledger if it is the same, or if this process has written it after the read began. It removes the rows that have no
// ledger then, and returns their partitions.
func (f *fetch) useCached(due *Snapshot, began uint64) (omitted []int) {
	rows := due.Rows[:0]
	for _, r := range due.Rows {
		cached := f.partitions[r.Partition].cached.Swap(nil)
		switch {
		case cached != nil && cached.Version == r.Version:
			r.Ledger = cached.Ledger
			r.writtenAt = cached.writtenAt
		case cached != nil && cached.writtenAt > began:
			r.Ledger = cached.Ledger
			r.Version = cached.Version
			r.Own = cached.Own
			r.writtenAt = cached.writtenAt
		case r.IsOmitted:
			omitted = append(omitted, r.Partition)
			continue
		}
		rows = append(rows, r)
	}
	due.Rows = rows
	return omitted
}

func (f *fetch) claimBySwap(ctx context.Context, s *step, a *attempt) error {
	err := f.swapStep(ctx, s, func(ctx context.Context, s *step) error { return f.claimEvents(ctx, s, a) })
	if err == nil {
		f.takeResult(s, a)
	} else if a.batch != nil {
		f.sizes.Note(a.batch.events, a.batch.bytes) // their size may be the reason
	}
	return err
}

// claimFromStore claims events on ledgers as the store has them now, under locks if it can. If takes is true, it also takes events whose lease has expired.
func (f *fetch) claimFromStore(ctx context.Context, partitions []int, takes bool) error {
	tries := race{tries: 1, began: time.Now()}
	for len(partitions) > 0 && !f.hasResult() {
		q := f.newQuery(partitions)
		began := f.ticks.Add(1)
		q.TakesLeases = takes
		if takes {
			q.Notes = allOf(partitions)
		}
		var a attempt
		s, err := f.runStep(ctx, q, func(ctx context.Context, s *step) error { return f.claimEvents(ctx, s, &a) })
		if err != nil || s.config.pause.IsActive(s.now) {
			return err
		}
		f.takeResult(s, &a)
		var done []int
		for _, c := range s.ledgers {
			f.checkEnd(&c.Row, began)
			if c.Written == c.isChanged && !f.hasResult() {
				done = append(done, c.Partition)
			}
		}
		conflicts := s.conflicts()
		switch {
		case f.hasResult():
		case len(a.expired) > 0:
			partitions = without(partitions, a.expired)
			err = f.claimFromStore(ctx, a.expired, true)
		case len(conflicts) > 0:
			partitions = without(partitions, done)
			err = tries.beginTry(ctx)
		case s.more:
			partitions = without(partitions, done)
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkEnd reports a partition that has become shorter.
func (f *fetch) checkEnd(r *Row, began uint64) {
	if f.noteEnd(r.Partition, r.Last, began) {
		f.report.Shortened = append(f.report.Shortened, r.Partition)
	}
}

// partitionsOf returns the partitions of the rows, ascending.
func partitionsOf(rows []Row) []int {
	partitions := make([]int, len(rows))
	for i := range rows {
		partitions[i] = rows[i].Partition
	}
	slices.Sort(partitions)
	return partitions
}

func without(partitions, others []int) []int {
	return slices.DeleteFunc(slices.Clone(partitions), func(p int) bool { return slices.Contains(others, p) })
}
