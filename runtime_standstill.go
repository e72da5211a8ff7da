package rheo

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Processes do not agree on their turns with suspects. Instead, a process that has stopped for them looks twice at its groups. If others have
// leases, new events wait, and nobody has fetched any between the looks, then all have stopped. The process that notices it first yields.

// lookDelay is the time until the first look. The second follows after one to three times as long, so that processes look at different times.
const lookDelay = 250 * time.Millisecond

// groupProgress is what one look shows of a group.
type groupProgress struct {
	fetched   int64 // the sum of the cursors
	hasNew    bool  // events wait that nobody has fetched
	hasOthers bool  // other processes have leases
}

// standstillWatch finds out whether a run should end its turn.
type standstillWatch struct {
	mustYield atomic.Bool
	begin     func() // call it when the run asks for the turn; only the first call counts
	end       func()
}

func (r *run) newStandstillWatch(ctx context.Context) *standstillWatch {
	ctx, cancel := context.WithCancel(ctx)
	w := new(standstillWatch)
	var watcher sync.WaitGroup
	w.begin = sync.OnceFunc(func() {
		watcher.Go(func() {
			if r.findStandstill(ctx) {
				w.mustYield.Store(true)
				trySend(r.leases.freed)
			}
		})
	})
	w.end = func() {
		cancel()
		watcher.Wait()
	}
	return w
}

// findStandstill looks twice, and reports whether all processes have stopped in one of the groups.
func (r *run) findStandstill(ctx context.Context) bool {
	waitUnlessEnded(lookDelay, ctx.Done())
	before := r.lookAtProgress(ctx)
	waitUnlessEnded(lookDelay+rand.N(2*lookDelay), ctx.Done())
	for other, now := range r.lookAtProgress(ctx) {
		if was := before[other]; was.hasNew && now.fetched <= was.fetched && (was.hasOthers || now.hasOthers) {
			return true
		}
	}
	return false
}

// lookAtProgress describes the groups of the process, if this run has the turn and may yield. It leaves out those that it cannot read.
func (r *run) lookAtProgress(ctx context.Context) map[*run]groupProgress {
	all, turn := make(map[*run]groupProgress), r.client.turn
	for _, other := range turn.listStopped(r) {
		ended := turn.endedFetches.Load()
		own := int64(other.leases.len())
		info, err := other.group.readInfo(store.AllowPending(ctx))
		if err != nil || info.Paused != "" {
			continue
		}
		own += turn.begunFetches.Load() - ended // each fetch meanwhile may have leased a suspect
		unfetched := info.Unfinished - info.InFlight - info.Retrying
		p := groupProgress{fetched: -unfetched, hasNew: unfetched > 0, hasOthers: info.InFlight > own}
		for i := range info.Partitions {
			p.fetched += info.Partitions[i].Last
		}
		all[other] = p
	}
	return all
}

// listStopped returns the runs that the turn of this one stops. It returns none if the process has yielded for aloneTime without a whole
// turn: other processes may be so slow that they only seem to have stopped.
func (t *suspectTurn) listStopped(holder *run) []*run {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holder != holder || !t.yieldsSince.IsZero() && time.Since(t.yieldsSince) >= aloneTime {
		return nil
	}
	return slices.Clone(t.runs)
}
