package delivery

import (
	"context"
	"slices"
)

// This file is the usual way to fetch. A poll reads the ledgers that have work, and steps then try a few of them at a
// time until one step leases or skips an event. A step runs in one of two ways:
//
//	swapRows    changes the polled ledgers and writes them with compare-and-swap, taking no database locks
//	claimFresh  rereads the ledgers, under database locks if there are any (fetch_fresh.go)
//
// claimFresh also takes over when a swap fails or a partition has expired leases.
//
// Unless the result shows progress or is marked incomplete, every polled partition must have been tried. Otherwise a
// consumer would go to sleep while events are due, which TestFetchTriesAgainAfterAConflict checks.

// A poll holds the ledgers that have work, in the order in which the fetch tries them.
type poll struct {
	Snapshot
	query  *Query
	config *config
	began  tick
}

// claimPolled polls for the partitions that have work, and leases events in them.
func (f *fetch) claimPolled(ctx context.Context, partitions []int) (result found, err error) {
	for len(partitions) > 0 {
		p, err := f.pollPartitions(ctx, partitions)
		if err != nil || p.config.pause.IsActive(p.Now) {
			return result, err
		}
		f.lastPoll.Set(f.options.Clock.Now())
		for i := range p.Rows {
			f.reportIfShorter(&p.Rows[i], p.began)
		}
		f.notePolled(p.Rows)
		if !result.isIncomplete { // after an incomplete result, this poll doesn't show all remaining work
			f.withWork = listWork(&p)
		}
		next, err := f.claimRows(ctx, &p)
		result = result.then(next)
		if err != nil || result.hasProgress() || !p.More {
			return result, err
		}
		partitions = without(partitions, partitionsOf(p.Rows))
	}
	return result, nil
}

func (f *fetch) pollPartitions(ctx context.Context, partitions []int) (p poll, err error) {
	p = poll{query: f.newQuery(partitions), began: f.nextTick()}
	if !f.expectsConflicts() {
		p.query.Due.Cached = f.largeVersions() // tell the storage not to resend these ledgers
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

// claimRows runs steps on a poll's rows until a step makes progress.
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

// firstRowsWith returns just enough leading rows to probably supply the given number of events, up to MaxDue rows.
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

// swapRows leases events in some of a poll's rows with compare-and-swap. It returns the partitions for which that
// failed, which the caller must reread.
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
	case len(expired) > 0: // expired leases come first, so the step claimed nothing in any partition
		next, err := f.claimFresh(ctx, expired, takeExpired)
		return result.then(next), without(partitions, expired), err
	default:
		return result, append(omitted, s.conflicts()...), nil
	}
}

// newPolledStep builds a step from some of a poll's rows. A poll omits large ledgers that we have cached, so if such a
// ledger has since left the cache, its partition is returned in omitted instead.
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
	if now.After(s.now) { // don't let the time since the poll shorten the leases
		s.now = now
	}
	return s, omitted, nil
}
