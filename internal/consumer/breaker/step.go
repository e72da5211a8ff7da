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

// This file does the breaker's timed work. No error here ends the consumer, because deferred events are redelivered
// anyway when their delay expires.

const (
	stepInterval = time.Second     // while events are queued or a wake-up is pending
	roundTime    = 2 * time.Second // pause between fetches while everything fails; also the minimum of timePerPass
	// yieldTime is how long a failing consumer leaves events to other processes before it fetches normally again, to
	// find out whether it has recovered.
	yieldTime = 30 * time.Second
)

// Pace says when a consumer should fetch. If every call in a process fails, the fault may be local, such as a lost
// network. That process fails much faster than healthy ones succeed, so it has to slow down or it would take their
// events.
type Pace int

const (
	// AsUsual means fetching whenever there may be events.
	AsUsual Pace = iota
	// InRounds means fetching until the store is empty, then pausing for [ChooseRoundDelay]. It applies while all
	// events fail.
	InRounds
	// OneInRound means pausing after every event. It applies while all events fail here but succeed in other processes.
	OneInRound
	// NotNow is backpressure. It applies while the bulkhead's queue is full and its events are succeeding.
	NotNow
)

// ChooseRoundDelay returns a pause with jitter, so that a consumer doesn't stay in step with other processes' polls.
func ChooseRoundDelay() time.Duration { return roundTime - rand.N(roundTime/4) }

// Status tells the breaker about the fetch loop.
type Status struct {
	IsIdle      bool // the last fetch left no events in the store
	IsIsolating bool // the process is isolating a possible poison message, or preparing to
	MaxEvents   int  // how many events may start now
}

// Plan tells the fetch loop what to do.
type Plan struct {
	Begin [][]*lease.Lease // batches for the handlers
	Pace  Pace
	Next  timing.Deadline // when to take the next step; during an incident, also take one whenever a lease ends
}

// TakeStep starts probes, defers and wakes events, and reports holds, as far as these are due.
func (b *Breaker) TakeStep(ctx context.Context, status Status) Plan {
	if b == nil {
		return Plan{}
	}
	b.fetches.isCaughtUp = status.IsIdle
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

// planStep starts or defers the bulkhead's queued events, starts a wake-up if one is due, and ends a quiet incident.
// The caller must submit the deferred events and release the surplus ones, which are healthy again but exceed
// MaxEvents.
func (b *Breaker) planStep(ctx context.Context, status Status) (plan Plan, surplus []*lease.Lease, deferred []lease.Settlement) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	mayQueue := max(b.config.MaxInFlight/2, 1) // the other half is reserved for healthy events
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
