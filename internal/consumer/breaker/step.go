package breaker

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file does the timed work of the breaker, in each iteration of the fetch loop. No error ends the consumer:
// deferred events always come back by themselves.

const (
	stepInterval = time.Second     // while events are queued or to be woken
	roundTime    = 2 * time.Second // between fetches while everything fails; also the minimum of timePerPass
	// yieldTime is how long a consumer lets others go first, before it competes for events again to learn whether it works.
	yieldTime = 30 * time.Second
)

// Pace says when a consumer fetches. If everything fails in a process, the fault may be its own, such as a lost network.
// It fails much faster than healthy processes work, and must not take their events.
type Pace int

const (
	// AsUsual is whenever there may be events.
	AsUsual Pace = iota
	// InRounds is until a fetch finds nothing, and then again after [ChooseRoundDelay]: everything fails.
	InRounds
	// OneInRound is one event after each such delay: everything fails, but not in other processes.
	OneInRound
	// NotNow is backpressure: the queue of the bulkhead is full, and its events succeed.
	NotNow
)

// ChooseRoundDelay has jitter, so that a consumer does not keep in step with the polls of other processes.
func ChooseRoundDelay() time.Duration { return roundTime - rand.N(roundTime/4) }

// Status tells the breaker about the fetch loop.
type Status struct {
	IsIdle      bool // the last fetch has left no event in the store
	IsIsolating bool // the process handles a suspected poison message alone, or waits until it has no leases to do so
	MaxEvents   int  // how many may begin now
}

// Plan tells the fetch loop what to do.
type Plan struct {
	Begin [][]*lease.Lease // for the handlers
	Pace  Pace
	Next  timing.Deadline // of the next step; during an incident, also take one whenever a lease has ended
}

// TakeStep does what is due.
func (b *Breaker) TakeStep(ctx context.Context, status Status) Plan {
	if b == nil {
		return Plan{}
	}
	if status.IsIdle {
		b.fetches.hasHealthyWaiting = false
	}
	b.scanIfDue()
	if !b.HasIncident() && !b.saved.nextCheck.IsSet() {
		return Plan{}
	}
	b.pollIfDue(ctx)
	b.hurryRetry(ctx)
	b.logOutage(ctx)
	nextSave := b.reportHoldsIfDue(ctx)
	plan, surplus, deferred := b.planStep(ctx, status)
	plan.Next.Tighten(nextSave)
	if len(surplus)+len(deferred) > 0 {
		b.config.Leases.ReleaseUnstarted(surplus)
		b.config.Owner.Submit(deferred...)
	}
	return plan
}

// planStep takes events out of the bulkhead's queue, starts a wake-up that is due, and ends a quiet incident. The
// caller must submit deferred, and release surplus: the events that are healthy again, but exceed MaxEvents.
func (b *Breaker) planStep(ctx context.Context, status Status) (plan Plan, surplus []*lease.Lease, deferred []lease.Settlement) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	mayQueue := max(b.config.MaxInFlight/2, 1) // healthy events keep the other leases
	if status.IsIsolating {
		status.MaxEvents = 0
		mayQueue = 0
	}
	healthy := b.updateQueue(now)
	n := min(len(healthy), status.MaxEvents)
	probes := b.takeProbes(status.MaxEvents-n, now)
	plan.Begin = slices.Collect(slices.Chunk(slices.Concat(healthy[:n], probes), 1))
	if status.IsIsolating || !b.bulkhead.isRecovering(now) {
		deferred = b.trimQueue(mayQueue, now)
	}
	b.wakeIfDue(ctx, now)
	plan.Pace = b.choosePace(now)
	if len(b.bulkhead.queue) > 0 || b.waker.isBusy() {
		plan.Next = timing.After(stepInterval)
	} else {
		b.endIncidentIfQuiet(now)
	}
	return plan, healthy[n:], deferred
}

func (b *Breaker) choosePace(now time.Time) Pace {
	all := b.circuits.Everything
	switch {
	case b.bulkhead.isRecovering(now) && len(b.bulkhead.queue) > b.chooseLaneSize():
		return NotNow
	case all.State != circuits.Open || now.Sub(all.Since) < roundTime || now.Sub(b.lastTrouble) > yieldTime:
		return AsUsual
	case now.Sub(b.backlog.othersWorkedAt) < yieldTime:
		return OneInRound
	}
	return InRounds
}
