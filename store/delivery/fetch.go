package delivery

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A fetch obtains ledgers, leases events in them (claim.go), and then reads those events (batch.go). Since all
// processes compete for the ledgers, the fetch has to either lock them or write them with compare-and-swap, and it may
// poll first. This file chooses among these strategies: chooseStrategy decides how a pass over the partitions starts,
// and runPass dispatches to it.
//
// A strategy affects only how ledgers are read and written, never which events may be leased, so a poor choice costs
// only time. To add a strategy, add a case to both functions, and a TestSimulatedFleet case that is 10% slower without
// it.

// A strategy is a way to obtain and write ledgers. The compare-and-swap strategies need a [Swapper].
type strategy int

const (
	// swapCached swaps cached ledgers without reading them first, and gives up if they have too few events.
	swapCached strategy = iota
	// pollAndSwap reads and swaps the ledgers that have work, falling back to locks after a conflict.
	pollAndSwap
	// pollAndLock finds the partitions that have work, and then locks their ledgers.
	pollAndLock
	// lockAtOnce locks the ledgers that have work without polling first.
	lockAtOnce
)

// fetchHistory carries state between this process's fetches for a group.
type fetchHistory struct {
	fetchCount atomic.Uint64               // rotates the partition that a fetch starts with
	isIdle     atomic.Bool                 // the last fetch found nothing
	onlySkips  atomic.Bool                 // the last fetch that made progress only skipped events
	lastPoll   storeparts.LastLook         // limits how long fetches rely on cached ledgers without a poll
	sizes      storeparts.EventSizes       // the mean event size, for converting MaxBytes to a count
	keyGuess   keyGuess                    // whether the next fetch may ignore keys
	unreturned storeparts.UnreturnedLeases // leases that reached no consumer; a later fetch ends them
}

type fetch struct {
	*Group
	request  store.FetchRequest
	report   *store.FetchReport // each step adds what it wrote
	start    int                // the partition to try first
	matches  filterMatches      // empty unless the group has a filter
	began    callStart
	passes   int // how many passes have ended without a result
	left     eventsLeft
	keysRead reusableKeys
	withWork partitionsWithWork
	plannedLeases

	partitionCount int  // how many partitions the request allows
	hadConflict    bool // a compare-and-swap has failed
	expectsNoKeys  bool // see keyless.go
}

// found is the result of all or part of a pass over the partitions.
type found struct {
	batch      *batch // the events that were leased, or nil
	hasSkipped bool
	// isIncomplete is true if the pass may have overlooked events, so that another pass is needed.
	isIncomplete bool
}

// hasProgress reports whether any events were leased or skipped, which ends the fetch.
func (r found) hasProgress() bool { return r.batch != nil || r.hasSkipped }

// then combines r, which made no progress, with the result of the next part of the pass.
func (r found) then(next found) found {
	next.isIncomplete = next.isIncomplete || r.isIncomplete
	return next
}

// Fetch implements [rheo.Store].
func (e *Engine) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	var report store.FetchReport
	deliveries, err := withGroup(ctx, e, r.Stream, r.Group, func(g *Group) ([]*rheo.Delivery, error) {
		if err := storeparts.CheckGroupID(r.GroupID, g.options.ID); err != nil {
			return nil, err
		}
		if err := g.unreturned.Release(ctx, g.settleUnreturned); err != nil {
			return nil, err
		}
		f := &fetch{Group: g, request: r, report: &report, began: g.beginCall()}
		if g.swapper != nil {
			f.left = make(eventsLeft)
			f.keysRead = make(reusableKeys)
		}
		f.request.Max = g.sizes.LimitCount(r)
		deliveries, err := f.fetchDeliveries(ctx)
		if report.KeyWaits {
			g.keyGuess.noteKey()
		}
		hasProgress := len(deliveries) > 0 || report.Skipped > 0
		report.LeavesNothing = err == nil && hasProgress && f.leavesNothing()
		if errors.Is(err, rheo.ErrAmbiguous) {
			g.unreturned.Add(f.listPlannedLeases)
		}
		if err == nil && !hasProgress && f.hadConflict {
			// The conflict may have been with a failed fetch whose leases weren't visible yet. An idle consumer stops
			// fetching, so their release can't wait for the next fetch.
			return nil, g.unreturned.ReleaseNow(ctx, g.settleUnreturned)
		}
		return deliveries, err
	})
	// Dead letters, skipped events and reserved poison messages are already stored, so no later fetch would report
	// them. A caller that retries failed fetches, such as a store wrapper, would discard the report, so we return any
	// error inside it.
	hasStoredFindings := report.SuspectDue || len(report.Dead) > 0 || report.Skipped > 0
	if hasStoredFindings {
		report.Err = err
		return deliveries, report, nil // if the error persists, the next fetch returns it
	}
	return deliveries, report, err
}

// fetchDeliveries leases events, reads them, and returns those that can be delivered.
func (f *fetch) fetchDeliveries(ctx context.Context) ([]*rheo.Delivery, error) {
	leased, err := f.leaseEvents(ctx)
	f.report.Limits = f.config.Load().limits
	if err != nil || leased == nil {
		return nil, err
	}
	// The leases are stored even if the call fails from here on.
	if err := f.readBatch(ctx, leased); err != nil {
		return nil, markAmbiguous(err, true)
	}
	hasKeys := leased.hasKeys()
	f.keyGuess.noteRead(hasKeys)
	if hasKeys && leased.ignoresKeys {
		return f.fetchAgainWithKeys(ctx, leased)
	}
	deliveries, err := f.finishBatch(ctx, leased)
	return deliveries, markAmbiguous(err, true)
}

// settleUnreturned ends leases that never reached a consumer.
func (g *Group) settleUnreturned(ctx context.Context, settlements []store.Settlement) ([]error, error) {
	return g.settleLeases(ctx, store.SettleRequest{Settlements: settlements}, flushLater)
}

// leaseEvents makes passes over the partitions until it makes progress or knows that there is no work. It returns nil
// if it leased nothing. Each fetch starts at a different partition, so that a busy partition can't starve the others.
func (f *fetch) leaseEvents(ctx context.Context) (*batch, error) {
	partitions := f.allPartitions
	if len(f.request.Partitions) > 0 {
		partitions = slices.Compact(slices.Sorted(slices.Values(f.request.Partitions)))
	}
	if err := f.checkPartitions(partitions); err != nil {
		return nil, err
	}
	defer f.watchLedgers(ctx)()
	f.partitionCount = len(partitions)
	f.start = partitions[f.fetchCount.Add(1)%uint64(len(partitions))]
	for ; ctx.Err() == nil; f.passes++ {
		clear(f.keysRead)
		f.withWork = nil
		f.renewKeyGuess()
		result, err := f.runPass(ctx, f.chooseStrategy(), partitions)
		if result.hasProgress() {
			f.onlySkips.Store(result.batch == nil)
		}
		if err != nil || result.hasProgress() || !result.isIncomplete {
			f.isIdle.Store(!result.hasProgress())
			return result.batch, err
		}
	}
	return nil, ctx.Err()
}

// chooseStrategy returns the strategy for the next pass. Each optimization names the test or benchmark that justifies
// it.
func (f *fetch) chooseStrategy() strategy {
	onlyLocks := f.swapper == nil
	hasFilter := f.hasFilter(f.config.Load()) // filters are matched after a poll, while no ledger is locked
	isIdle := f.isIdle.Load()
	mayUseCache := f.passes == 0 && !hasFilter && !f.wantsSuspect() && !f.expectsConflicts()
	switch {
	case onlyLocks && (hasFilter || isIdle):
		return pollAndLock // an empty poll takes no lock; see TestIdleGroupTakesNoLock
	case onlyLocks:
		return lockAtOnce // saves a read; see BenchmarkMemory/cycle
	case mayUseCache && f.lastPoll.MaySkip(f.options.Clock.Now()):
		// This saves the poll (TestSimulatedFleet/cached_ledgers). Because the cache doesn't show other processes'
		// changes, MaySkip forces a poll after 8 fetches or 50ms.
		return swapCached
	default:
		return pollAndSwap
	}
}

// runPass sweeps the partitions once with the given strategy, stopping as soon as it makes progress.
func (f *fetch) runPass(ctx context.Context, s strategy, partitions []int) (found, error) {
	switch s {
	case swapCached:
		return f.claimCached(ctx, partitions)
	case pollAndSwap, pollAndLock:
		return f.claimPolled(ctx, partitions)
	default: // lockAtOnce
		return f.claimFresh(ctx, partitions, reportExpired)
	}
}

// wantsSuspect reports whether the fetch is for a single possible poison message, and so ignores new events.
func (f *fetch) wantsSuspect() bool { return f.request.Alone }

func (f *fetch) newQuery(partitions []int) *Query {
	due := &Due{Start: f.start, Max: f.request.Max, HasFilter: f.hasFilter(f.config.Load())}
	due.expectsToSkip = due.HasFilter && f.onlySkips.Load()
	if f.wantsSuspect() {
		due.Ahead = ledger.SuspectDelay // an earlier fetch reserved the event by delaying it this long
	}
	return &Query{Partitions: partitions, Due: due, WithConfig: true, WithBounds: true}
}
