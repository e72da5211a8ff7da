package breaker

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
)

// Deferred events must come back about as fast as the bulkhead can take them: then it always has one to try, and the
// store has little to do. So their delays are spread at random over a time that grows with their number. All processes
// share these events, so each polls the group for that number.

const (
	minDelay = time.Second
	// The delays are spread over up to maxSpread, unless events would then come back faster than maxReturnRate a second.
	maxSpread     = 30 * time.Minute
	maxReturnRate = 300
	// In a large backlog, sameDelayFor events in a row get the same delay, so that a store can keep them in one row.
	sameDelayFor = 16

	pollInterval       = 30 * time.Second
	outagePollInterval = 5 * time.Second
)

// Progress has the result of a poll of the group.
type Progress struct {
	Waiting  int64 // events that have failed or were deferred, and wait in the store
	Behind   int64 // events that wait for their key or for a consumer
	InFlight int64
	Open     int64 // events that were fetched and have not succeeded: waiting, in flight or dead letters
}

// backlog has what the breaker knows of the deferred events of all processes. It needs the breaker's lock.
type backlog struct {
	usedAt         time.Time // when this process has last deferred or fetched one
	polled         Progress
	polledAt       time.Time
	othersWorkedAt time.Time // when a poll has last shown that only other processes finish events; it slows the [Pace]

	passBegan     time.Time
	deferredNew   int64 // events that this process has deferred for the first time since the last poll
	deferredAgain int64 // woken events since passBegan and since the last poll, which does not count due events

	deferrals int
	fraction  float64 // of the spread, for the last deferral
}

// keepPolling notes that this process deals with deferred events.
func (l *backlog) keepPolling(now time.Time) { l.usedAt = now }

// count estimates how many failed or deferred events wait in the store.
func (l *backlog) count() int64 { return max(l.polled.Waiting+l.deferredNew, l.deferredAgain) }

// countUnfinished adds the events in flight. If they are many and nothing succeeds, events keep their last attempt.
func (l *backlog) countUnfinished() int64 { return l.count() + l.polled.InFlight }

// isGone reports whether the last poll has found nothing left, for example because an operator has given up the events.
func (l *backlog) isGone() bool {
	return l.polledAt.After(l.usedAt) && l.countUnfinished() == 0
}

// timePerPass returns how often all deferred events may be fetched.
func (l *backlog) timePerPass() time.Duration {
	return max(time.Duration(l.count())*(time.Second/maxReturnRate), roundTime)
}

func (l *backlog) isPassDue(now time.Time) bool { return now.Sub(l.passBegan) >= l.timePerPass() }

// beginPass notes that some process has woken events.
func (l *backlog) beginPass(now time.Time) {
	l.passBegan = now
	l.deferredAgain = 0
}

// areManyWaiting reports whether the failures hold up enough events to try them sooner than their backoff says. The
// caller holds the lock.
func (b *Breaker) areManyWaiting() bool {
	const many = circuits.Threshold * 3 / 4 // the rest is a margin for events that are in flight
	l := &b.backlog
	leased := int64(len(b.bulkhead.queue))
	if b.circuits.LastSuccess.IsZero() { // so there is no reason to think that the events in flight are healthy
		leased = max(leased, l.polled.InFlight)
	}
	return l.count()+l.polled.Behind+leased >= many
}

// planDeferral returns for how long to defer an event. It notes the deferral in the backlog and in the circuit, where
// wake-ups and the list of holds depend on it. The caller holds the lock.
func (b *Breaker) planDeferral(p probe, now time.Time) time.Duration {
	l := &b.backlog
	l.countDeferral(p, now)
	p.cause.WakeOnRecovery()
	if p.Token.WasHeld {
		p.cause.NoteDeferredAgain(now)
	}
	gap := probeInterval
	if p.state == circuits.Slow {
		handlers, _ := b.config.Capacity()
		gap = min(gap, p.cause.Took/time.Duration(max(l.polled.InFlight, int64(handlers), 1)))
	}
	return p.cause.PlanProbe(l.drawDelay(gap), l.passBegan, now)
}

func (l *backlog) countDeferral(p probe, now time.Time) {
	l.keepPolling(now)
	switch {
	case !p.Token.WasHeld:
		l.deferredNew++
	case p.Token.WasWoken:
		l.deferredAgain++
	}
}

// drawDelay returns a random delay, such that about one event comes back in each gap.
func (l *backlog) drawDelay(gap time.Duration) time.Duration {
	spread := max(min(time.Duration(l.count())*gap, maxSpread), 2*l.timePerPass())
	if spread < maxSpread || l.deferrals%sameDelayFor == 0 {
		l.fraction = rand.Float64()
	}
	l.deferrals++
	return minDelay + time.Duration(l.fraction*float64(spread))
}

// pollIfDue asks the store about the group while events are deferred. If the store fails, the next fetch reports that.
func (b *Breaker) pollIfDue(ctx context.Context) {
	l := &b.backlog
	b.mu.Lock()
	interval := pollInterval
	if b.circuits.Everything.State == circuits.Open {
		interval = outagePollInterval
	}
	isDue := time.Since(l.polledAt) >= interval && time.Since(l.usedAt) < circuits.QuietTime
	b.mu.Unlock()
	if !isDue {
		return
	}
	progress, err := b.config.Owner.ReadProgress(ctx)

	b.mu.Lock()
	defer b.mu.Unlock()
	hasOnlyFailed := b.circuits.LastSuccess.Before(l.polledAt)
	l.polledAt = time.Now()
	if err != nil {
		return
	}
	if hasOnlyFailed && progress.Open < l.polled.Open {
		l.othersWorkedAt = l.polledAt
	}
	l.polled = progress
	l.deferredNew = 0
	l.deferredAgain = 0
}
