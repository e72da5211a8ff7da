package delivery

import (
	"context"
	"slices"
)

// This file is the usual way to fetch; fetch.go decides when to use it. A poll reads the rows that have work. Then
// steps lease events in a few of these rows at a time, until one makes progress: it leases or skips an event. A step
// runs in one of two ways:
//
//	swapRows    changes the polled ledgers, and writes them with a compare-and-swap on their version; it locks only within this process
//	claimFresh  reads the ledgers again, under locks in the database (fetch_fresh.go)
//
// A partition whose swap has failed gets claimFresh, too.
//
// An expired lease takes two steps, because its event may have been acknowledged in a transaction. The first only reports the partition
// (reportExpired). The second checks for that acknowledgement, and then takes the event (takeExpired).
//
// A change must keep this: unless the result has progress or is incomplete (asks for another pass), each polled partition was tried.
// Otherwise a consumer sleeps although events are due. TestFetchTriesAgainAfterAConflict checks that.

// poll is the answer to a query for the partitions that have work. Its rows are in the order in which the fetch tries them.
type poll struct {
	Snapshot
	query  *Query
	config *config
	began  tick
}

// claimPolled asks which partitions have something to fetch, and claims events in them.
func (f *fetch) claimPolled(ctx context.Context, partitions []int) (result found, err error) {
	for len(partitions) > 0 {
		p, err := f.pollPartitions(ctx, partitions)
		if err != nil || p.config.pause.IsActive(p.Now) {
			return result, err
		}
		f.lastPoll.Set(f.options.Clock.Now())
		for i := range p.Rows {
			f.reportIfShorter(&p.Rows[i], p.began) // tells the consumer if the partition has lost events at its end
		}
		f.notePolled(p.Rows)
		if !result.isIncomplete { // otherwise the partitions of an earlier poll still have work
			f.withWork = listWork(&p)
		}
		next, err := f.claimRows(ctx, &p)
		result = result.then(next)
		if err != nil || result.hasProgress() || !p.More { // More: partitions that the poll has left out may have work, too
			return result, err
		}
		partitions = without(partitions, partitionsOf(p.Rows))
	}
	return result, nil
}

func (f *fetch) pollPartitions(ctx context.Context, partitions []int) (p poll, err error) {
	p = poll{query: f.newQuery(partitions), began: f.nextTick()}
	if !f.expectsConflicts() {
		p.query.Due.Cached = f.largeVersions() // the storage need not send these large ledgers, because the cache has them
	}
	p.Snapshot, err = f.storage.Load(ctx, p.query)
	if err != nil {
		return poll{}, err
	}
	f.noteVersions(p.Rows)
	sortRows(p.query, p.Rows)
	p.config, err = f.useConfig(p.Config)
	return p, err
}

// claimRows runs steps on the rows of a poll, until one makes progress.
func (f *fetch) claimRows(ctx context.Context, p *poll) (result found, err error) {
	for remaining := p.Rows; len(remaining) > 0; {
		rows := firstRowsWith(remaining, p.query.Due.stepSize())
		remaining = remaining[len(rows):]
		if err := f.matchFilter(ctx, p.config, rows); err != nil {
			return found{}, err
		}
		var next found
		unwritten := partitionsOf(rows)
		if f.swapper != nil {
			next, unwritten, err = f.swapRows(ctx, p, rows)
			result = result.then(next)
			if err != nil || result.hasProgress() {
				return result, err
			}
			slices.Sort(unwritten)
		}
		next, err = f.claimFresh(ctx, unwritten, reportExpired)
		result = result.then(next)
		if err != nil || result.hasProgress() {
			return result, err
		}
	}
	return result, nil
}

// firstRowsWith returns the first rows that probably have so many events together, but at most MaxDue.
func firstRowsWith(rows []Row, events int) []Row {
	rows = rows[:min(len(rows), MaxDue)]
	likely := int64(0)
	for i := range rows {
		likely += rows[i].countLikely()
		if likely >= int64(events) {
			return rows[:i+1]
		}
	}
	return rows
}

// swapRows claims events in some rows of a poll. It also returns the partitions for which that has failed, so that they must be read again.
func (f *fetch) swapRows(ctx context.Context, p *poll, rows []Row) (result found, failed []int, err error) {
	partitions := partitionsOf(rows)
	if err := f.lockPartitions(ctx, partitions); err != nil {
		return found{}, nil, err
	}
	var expired []int
	s, omitted, err := f.newPolledStep(ctx, p, rows)
	if err == nil {
		result, expired, err = f.claimBySwap(ctx, s)
	}
	f.unlockPartitions(partitions)
	switch {
	case err != nil:
		return found{}, nil, err
	case len(expired) > 0: // these events come first, so the step has claimed nothing in any partition
		next, err := f.claimFresh(ctx, expired, takeExpired)
		return result.then(next), without(partitions, expired), err
	default:
		return result, append(omitted, s.conflicts()...), nil
	}
}

// newPolledStep returns a step on some rows of a poll. The poll omits large ledgers that this process has cached. If the cache has lost one
// since, the step leaves out its partition, and returns it in omitted.
func (f *fetch) newPolledStep(ctx context.Context, p *poll, rows []Row) (s *step, omitted []int, err error) {
	snapshot := Snapshot{Now: p.Now, Reader: p.Reader}
	snapshot.Rows, omitted = f.mergeCached(rows, p.began)
	s, err = f.newStep(p.query, &snapshot)
	if err != nil {
		return nil, nil, err
	}
	now, err := f.storage.Now(ctx)
	if err != nil {
		return nil, nil, err
	}
	if now.After(s.now) { // the time since the poll must not shorten the leases
		s.now = now
	}
	return s, omitted, nil
}
