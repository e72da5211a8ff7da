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
	"github.com/rheo-go/rheo/store/storekit"
)

// A fetch gets ledgers, leases events in them (claim.go), and then reads these events (batch.go). All processes compete
// for the ledgers. A fetch can lock them or swap them, and it can poll before that.
//
// This file chooses between these ways. chooseStrategy decides how a pass begins, and runPass says which function
// carries that out. After a poll, claimRows swaps if the storage can, and falls back on claimFresh.
//
// A strategy changes how ledgers are read and written, never which events may be leased. So a wrong choice costs only time. To add a
// strategy, add a case to both functions, and a case to TestSimulatedFleet that is a tenth slower without it.

// strategy is a way to get ledgers and write them. Those that swap need a [Swapper].
type strategy int

const (
	// swapCached swaps the ledgers that the process has cached, without a read. It gives up if they have too few events.
	swapCached strategy = iota
	// pollAndSwap reads the ledgers that have work, and swaps them. It locks those that another process has changed meanwhile.
	pollAndSwap
	// pollAndLock reads which partitions have work, and locks their ledgers.
	pollAndLock
	// lockAtOnce locks the ledgers that have work, without a read before.
	lockAtOnce
)

// fetchHistory carries state from one fetch of a group in this process to the next.
type fetchHistory struct {
	fetchCount atomic.Uint64               // chooses the partition with which a fetch begins
	isIdle     atomic.Bool                 // the last fetch has found nothing
	onlySkips  atomic.Bool                 // the last fetch that has made progress has leased nothing
	lastPoll   storekit.LastLook           // limits how long fetches rely on cached ledgers without a poll
	sizes      storekit.EventSizes         // the mean size of events, to turn a limit in bytes into a number of events
	unreturned storeparts.UnreturnedLeases // no consumer has got them, so the next fetch ends them
}

// fetch is the state of one call of Fetch.
type fetch struct {
	*Group
	request  store.FetchRequest
	report   *store.FetchReport // each step adds what it has written
	start    int                // the partition to try first
	matches  filterMatches      // if the group has a filter
	began    callStart
	passes   int // how many have ended without a result
	left     eventsLeft
	keysRead keptKeys
	withWork partitionsWithWork
	plannedLeases

	partitionCount int // how many partitions the request allows
}

// found is the result of a pass over the partitions, or of a part of it.
type found struct {
	batch      *batch // the events that were leased, or nil
	hasSkipped bool
	// isIncomplete says that there may be events although the pass has found none, so another pass must follow.
	isIncomplete bool
}

// hasProgress reports whether the group has advanced. That ends the fetch.
func (r found) hasProgress() bool { return r.batch != nil || r.hasSkipped }

// then returns the result of two parts of a pass, of which the first has made no progress.
func (r found) then(next found) found {
	next.isIncomplete = next.isIncomplete || r.isIncomplete
	return next
}

// Fetch implements [rheo.Store].
func (e *Engine) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	var report store.FetchReport
	deliveries, err := withGroup(ctx, e, r.Stream, r.Group, func(g *Group) ([]*rheo.Delivery, error) {
		if err := storekit.CheckGroupID(r.GroupID, g.options.ID); err != nil {
			return nil, err
		}
		if err := g.unreturned.Release(ctx, g.settleUnreturned); err != nil {
			return nil, err
		}
		f := &fetch{Group: g, request: r, report: &report, began: g.beginCall()}
		if g.swapper != nil {
			f.left = make(eventsLeft)
			f.keysRead = make(keptKeys)
		}
		f.request.Max = g.sizes.LimitCount(r)
		deliveries, err := f.fetchDeliveries(ctx)
		hasProgress := len(deliveries) > 0 || report.Skipped > 0
		report.LeavesNothing = err == nil && hasProgress && f.leavesNothing()
		if errors.Is(err, rheo.ErrAmbiguous) {
			g.unreturned.Add(f.listPlannedLeases)
		}
		return deliveries, err
	})
	// Suspects, dead letters and skipped events are stored already, so no later fetch would report them. A caller that
	// repeats a failed fetch, such as a wrapper of the store, would lose the report.
	hasStoredFindings := report.SuspectDue || len(report.Dead) > 0 || report.Skipped > 0
	if hasStoredFindings {
		report.Err = err
		return deliveries, report, nil // if an error lasts, the next fetch returns it
	}
	return deliveries, report, err
}

func (f *fetch) fetchDeliveries(ctx context.Context) ([]*rheo.Delivery, error) {
	leased, err := f.leaseEvents(ctx)
	f.report.Limits = f.config.Load().limits
	if err != nil || leased == nil {
		return nil, err
	}
	deliveries, err := f.finishBatch(ctx, leased)
	return deliveries, markAmbiguous(err, true) // the leases are written, even if the call fails now
}

// settleUnreturned ends leases that no consumer has got.
func (g *Group) settleUnreturned(ctx context.Context, settlements []store.Settlement) ([]error, error) {
	return g.settleLeases(ctx, store.SettleRequest{Settlements: settlements}, flushLater)
}

// leaseEvents passes over the partitions until it has made progress, or knows that there is nothing. It returns nil if it has leased no event.
// Each fetch begins with another partition, so that a busy partition cannot starve the others.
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

// chooseStrategy returns the strategy for the next pass. Each case that is only there for speed names the test or benchmark that needs it.
func (f *fetch) chooseStrategy() strategy {
	onlyLocks := f.swapper == nil
	hasFilter := f.hasFilter(f.config.Load()) // it needs a poll, after which events are compared while no ledger is locked
	isIdle := f.isIdle.Load()                 // the last fetch has found nothing
	mayUseCache := f.passes == 0 && !hasFilter && !f.wantsSuspect() && !f.expectsConflicts()
	switch {
	case onlyLocks && (hasFilter || isIdle):
		return pollAndLock // a poll that finds nothing takes no lock: TestIdleGroupTakesNoLock
	case onlyLocks:
		return lockAtOnce // it saves a read: BenchmarkMemory/cycle
	case mayUseCache && f.lastPoll.MaySkip(f.options.Clock.Now()):
		// It saves the poll: TestSimulatedFleet/cached_ledgers. The cache does not show what other processes have changed, so MaySkip
		// counts its calls, and forces a poll after 8 fetches or 50ms.
		return swapCached
	default:
		return pollAndSwap
	}
}

// runPass carries out a strategy once. It ends with the first step (one read-modify-write of ledgers) that makes progress.
func (f *fetch) runPass(ctx context.Context, s strategy, partitions []int) (found, error) {
	switch s {
	case swapCached:
		return f.claimCached(ctx, partitions)
	case pollAndSwap, pollAndLock:
		return f.claimPolled(ctx, partitions)
	default: // lockAtOnce
		return f.claimFresh(ctx, partitions, reportExpired) // expired leases are first only listed, and taken in a second step
	}
}

// wantsSuspect reports whether the fetch asks for one suspect, and for no new events.
func (f *fetch) wantsSuspect() bool { return f.request.Alone }

func (f *fetch) newQuery(partitions []int) *Query {
	due := &Due{Start: f.start, Max: f.request.Max, HasFilter: f.hasFilter(f.config.Load())}
	due.expectsToSkip = due.HasFilter && f.onlySkips.Load()
	if f.wantsSuspect() {
		due.Ahead = ledger.SuspectDelay // an earlier fetch has delayed the suspect by so much, to hide it from other processes
	}
	return &Query{Partitions: partitions, Due: due, WithConfig: true, WithBounds: true}
}
