package rheo

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/testhook"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A suspect is an event whose process has ended twice while it held the event; see [store.FetchReport]. A run fetches suspects one by
// one, while the process handles nothing else. If the process ends then, the suspect is the reason, and no other event is blamed.
//
// After a series of kills, every process has suspects. So a process that has other work gives them only a quarter of its time, in short turns.
// It ends a turn early if all other processes have stopped, too; see runtime_standstill.go.

const (
	// quietTime is how long a process fetches nothing so that its handlers can finish. Then a suspect begins beside the handlers that still work.
	quietTime = 10 * time.Second
	// aloneTime is how long a suspect may keep its process from other work.
	aloneTime = time.Minute
	// minAloneTime is how long a suspect stays alone even if its process yields.
	minAloneTime = time.Second
	// turnTime is the time after which a turn begins no further suspect.
	turnTime = 2 * time.Second
	// restFactor says how much longer than a turn the process does other work afterwards. That is at most aloneTime.
	restFactor = 3
	// turnInterval is how often a run looks whether it may fetch.
	turnInterval = 10 * time.Millisecond
)

// suspectTurn is taken by the run that handles suspects. No other run of the process fetches meanwhile. It has no channels, because
// those of testing/synctest belong to one test, and all tests of a process share the turn.
type suspectTurn struct {
	mu          sync.Mutex
	runs        []*run    // all of the process
	holder      *run      // nil if no run handles suspects
	since       time.Time // when the holder took the turn
	restUntil   time.Time // when the next turn may begin
	yieldsSince time.Time // when the process first ended a turn for the sake of others; zero after a whole turn

	begunFetches, endedFetches atomic.Int64
}

// processTurn is shared by all clients of the process, because one event that ends the process ends the leases of all of them.
var processTurn = new(suspectTurn)

func init() {
	testhook.SimulateProcess = func(client any) {
		if c, ok := client.(*Client); ok {
			c.turn = new(suspectTurn)
		}
	}
}

func (t *suspectTurn) addRun(r *run) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.runs = append(t.runs, r)
}

func (t *suspectTurn) removeRun(r *run) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.runs = slices.DeleteFunc(t.runs, func(other *run) bool { return other == r })
	if len(t.runs) == 0 {
		t.restUntil, t.yieldsSince = time.Time{}, time.Time{}
	}
}

// beginFetch returns false if another run handles suspects.
func (t *suspectTurn) beginFetch(r *run) (ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holder != nil && t.holder != r {
		return false
	}
	t.begunFetches.Add(1)
	return true
}

// endFetch notes that a run has added the new leases to those that it holds.
func (t *suspectTurn) endFetch() { t.endedFetches.Add(1) }

// tryAcquire reports whether the run may handle a suspect now. If not, it must ask again.
func (t *suspectTurn) tryAcquire(r *run) (ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holder == nil && !time.Now().Before(t.restUntil) {
		t.holder, t.since = r, time.Now()
	}
	return t.holder == r && (t.isQuiet() || time.Since(t.since) >= quietTime)
}

// isQuiet reports whether no run holds leases or is about to. The caller holds the lock.
func (t *suspectTurn) isQuiet() bool {
	return t.endedFetches.Load() == t.begunFetches.Load() && !slices.ContainsFunc(t.runs, func(r *run) bool { return r.leases.len() > 0 })
}

// giveBack ends the turn, if the run has it. Yields says that it ends early, for the sake of other processes.
func (t *suspectTurn) giveBack(r *run, yields bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holder != r {
		return
	}
	t.holder, t.restUntil = nil, time.Now().Add(min(restFactor*time.Since(t.since), aloneTime))
	if yields {
		t.yieldsSince = cmp.Or(t.yieldsSince, time.Now())
	} else {
		t.yieldsSince = time.Time{}
	}
}

// restLeft returns the time until the next turn may begin.
func (t *suspectTurn) restLeft() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(time.Until(t.restUntil), 0)
}

// endRestIfQuiet is like restLeft, for a run that has nothing else to do. If no other run has either, it returns 0.
func (t *suspectTurn) endRestIfQuiet() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isQuiet() {
		t.restUntil = time.Time{}
	}
	return max(time.Until(t.restUntil), 0)
}

// handleSuspects handles suspects for one turn. It forgets them if there is none left, if one takes longer than aloneTime, or if the store
// fails: an ordinary fetch finds them again later.
func (r *run) handleSuspects(ctx context.Context, to dispatcher) {
	watch := r.newStandstillWatch(ctx)
	defer watch.end()
	defer func() { r.client.turn.giveBack(r, watch.mustYield.Load()) }()
	r.settler.releaseUnstarted(r.leases.list())
	for end := (time.Time{}); r.takeTurn(to, watch); {
		end = cmp.Or(end, time.Now().Add(turnTime))
		if r.hasSuspects = r.handleSuspect(ctx, to, watch); !r.hasSuspects || time.Now().After(end) {
			return
		}
	}
}

// takeTurn waits until the run may handle a suspect and has a free handler. It returns false if the run stops or yields, or the process rests.
func (r *run) takeTurn(to dispatcher, watch *standstillWatch) (ok bool) {
	for !r.isStopping() && !watch.mustYield.Load() && r.client.turn.restLeft() == 0 {
		if !to.hasFreeHandler() {
			r.client.turn.giveBack(r, false) // this may take long, so other runs go on
			r.waitForFreed(time.Second)
			continue
		}
		watch.begin()
		if r.client.turn.tryAcquire(r) {
			return true
		}
		r.waitForFreed(turnInterval)
	}
	return false
}

// handleSuspect fetches one suspect and waits until its result is stored. It returns false if the run should forget the suspects.
func (r *run) handleSuspect(ctx context.Context, to dispatcher, watch *standstillWatch) (goOn bool) {
	batches, _, err := r.leaseEvents(ctx, 1, true)
	if err != nil || len(batches) == 0 {
		return false
	}
	suspect := batches[0][0]
	r.report.suspectBegins(ctx, &suspect.event)
	to.dispatch(batches)
	isOver := func() bool { return !r.leases.has(suspect) }
	goOn = r.waitUntil(minAloneTime, isOver) || r.waitUntil(aloneTime-minAloneTime, func() bool { return isOver() || watch.mustYield.Load() })
	if r.leases.has(suspect) && !r.isStopping() {
		suspect.hasCompany.Store(true)
		_ = r.renewer.renewLeases(ctx, []*heldLease{suspect}) // if it fails, the next renewal says the same
	}
	return goOn
}

// waitUntil waits until the condition holds, which may be when a lease is gone. It returns false if the time is over or the run stops.
func (r *run) waitUntil(limit time.Duration, holds func() bool) bool {
	for end := time.Now().Add(limit); !holds(); {
		left := time.Until(end)
		if left <= 0 || r.isStopping() {
			return false
		}
		r.waitForFreed(left)
	}
	return true
}

// waitForFreed waits until a lease is gone, but at most for d.
func (r *run) waitForFreed(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-r.stopping:
	case <-r.leases.freed:
	case <-timer.C:
	}
}

// suspectBegins logs a suspect before it is handled. If the process ends again, this is one of its last lines.
func (r *reporter) suspectBegins(ctx context.Context, e *observe.Event) {
	r.logger.LogAttrs(ctx, slog.LevelInfo, "two processes have ended while they held this event, so it is handled alone now",
		slog.String("event", e.ID), slog.String("type", e.Type), slog.Int("partition", e.Partition), slog.Int64("sequence", e.Sequence))
}

// currentLease returns the lease as the store should know it.
func (l *heldLease) currentLease() store.Lease {
	lease := l.lease
	lease.Alone = lease.Alone && !l.hasCompany.Load()
	return lease
}

func (s *leaseSet) has(l *heldLease) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leases[l.place()] == l
}
