package breaker

import (
	"context"
	"math"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
)

// When the breaker has no room for a slow or failing event, it defers the event, which means returning it to the store
// with a delay. The deferred events are called the backlog.
//
// If they all became due at once, the consumer would only defer them again. Their delays are therefore spread over a
// period that grows with their number, so that they are redelivered about as fast as they can be tried. The events that
// become due in any part of that period are an even sample of the backlog, except that a process that runs alone keeps
// slow, successful events in order.
//
// All processes share the backlog, so each polls the group for its size. Ending all the delays at once is called a pass.

const (
	minDelay = time.Second
	// Delays are spread over at most maxSpread, unless more than maxReturnRate events per second would then be
	// redelivered.
	maxSpread     = 30 * time.Minute
	maxReturnRate = 300
	// In a large backlog, up to maxSameDelay consecutive events get the same delay so that a store can keep them in one
	// row.
	maxSameDelay = 16

	pollInterval       = 30 * time.Second
	outagePollInterval = 5 * time.Second
)

// Progress is the result of polling the group.
type Progress struct {
	Waiting  int64 // failed or deferred events that are waiting in the store
	Behind   int64 // events that are waiting for their key or for a consumer
	InFlight int64
	Open     int64 // fetched events that haven't succeeded: waiting, in flight or dead-lettered
	Peers    int   // other processes that run the group

	IsOrdered bool // by key or by partition
}

// backlog is what this process knows about the group's deferred events. The breaker's lock guards it.
type backlog struct {
	usedAt         time.Time // when this process last deferred an event, or fetched a slow or deferred one
	polled         Progress
	polledAt       time.Time
	othersWorkedAt time.Time // when a poll or a wake-up last showed that only other processes were finishing events

	passBegan time.Time
	// These counts correct the last poll. deferredNew counts the events that this process has since deferred for the
	// first time. deferredAgain counts the woken events that it has deferred again since the last poll or pass, because
	// a poll misses events that are due.
	deferredNew   int64
	deferredAgain int64

	lineEnds  time.Time // when the last event that got a delay from joinLine is due
	fraction  float64   // the last delay, as a fraction of the spread
	sameDelay int       // how many more events get that fraction
}

func (l *backlog) keepPolling(now time.Time) { l.usedAt = now }

// count estimates how many failed or deferred events are waiting in the store.
func (l *backlog) count() int64 { return max(l.polled.Waiting+l.deferredNew, l.deferredAgain) }

func (l *backlog) countUnfinished() int64 { return l.count() + l.polled.InFlight }

// isGone reports whether the last poll found no events left, for example because an operator gave up on them.
func (l *backlog) isGone() bool {
	return l.polledAt.After(l.usedAt) && l.countUnfinished() == 0
}

// timePerPass returns the minimum time between two wake-ups of the whole backlog.
func (l *backlog) timePerPass() time.Duration {
	return max(time.Duration(l.count())*(time.Second/maxReturnRate), roundTime)
}

func (l *backlog) isPassDue(now time.Time) bool { return now.Sub(l.passBegan) >= l.timePerPass() }

// beginPass records that this process or another one has woken the deferred events.
func (l *backlog) beginPass(now time.Time) {
	l.passBegan = now
	l.lineEnds = now
	l.deferredAgain = 0
}

// areManyWaiting reports whether failures are holding up enough events to justify probing them ahead of their backoff.
// The caller holds the lock.
func (b *Breaker) areManyWaiting() bool {
	const many = circuits.Threshold * 3 / 4 // leaves a margin for events in flight
	l := &b.backlog
	leased := int64(len(b.bulkhead.queue))
	if b.circuits.LastSuccess.IsZero() { // nothing has succeeded yet, so count all events in flight as failing
		leased = max(leased, l.polled.InFlight)
	}
	return l.count()+l.polled.Behind+leased >= many
}

// planDeferral returns an event's delay, and records the deferral so that the event is woken on recovery and its
// circuit is reported. The caller holds the lock.
func (b *Breaker) planDeferral(p probe, now time.Time) time.Duration {
	l := &b.backlog
	l.countDeferral(p, now)
	p.cause.WakeOnRecovery()
	if p.Token.WasHeld {
		p.cause.NoteDeferredAgain(now)
	}
	handlers := b.config.Capacity().Handlers
	if p.succeeds() && l.polled.Peers == 0 && l.lineEnds.Sub(now) < maxSpread {
		return p.cause.PlanProbe(l.joinLine(p.cause.SlowTime, handlers, now), l.passBegan, now)
	}
	gap := probeInterval
	if p.state == circuits.Slow {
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

// joinLine returns a delay that brings a slow event back after those that were deferred before it, about when a handler
// is free. It doesn't suit several processes: this one knows when each event is due, and would fetch them all itself.
func (l *backlog) joinLine(callTime time.Duration, handlers int, now time.Time) time.Duration {
	gap := callTime * 9 / 10 / time.Duration(max(handlers, 1)) // a little early, so that no handler idles
	gap = min(max(gap, time.Second/maxReturnRate), probeInterval)
	delay := max(l.lineEnds.Sub(now), minDelay) + gap
	l.lineEnds = now.Add(delay)
	return delay
}

// drawDelay returns a delay that spaces the backlog's redeliveries about one gap apart. Neighbours share a delay only
// if the backlog is so large that each probe still gets events from another part of it.
func (l *backlog) drawDelay(gap time.Duration) time.Duration {
	spread := max(min(time.Duration(l.count())*gap, maxSpread), 2*l.timePerPass())
	if l.sameDelay == 0 {
		// Unlike random numbers, steps of the golden ratio leave no long stretch of the log without an early delay.
		l.fraction = math.Mod(l.fraction+math.Phi, 1)
		duePerProbe := int(l.count() * int64(gap) / int64(maxSpread))
		l.sameDelay = min(max(duePerProbe, 1), maxSameDelay)
	}
	l.sameDelay--
	return minDelay + time.Duration(l.fraction*float64(spread))
}

// pollIfDue refreshes the group's counts while events are being deferred. It ignores errors, because the next fetch
// will report a failing store.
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
	// Woken events also count as behind, but only until they are fetched, so one poll proves nothing.
	b.circuits.BlocksKeys = progress.IsOrdered && progress.Behind > 0 && l.polled.Behind > 0
	l.polled = progress
	l.deferredNew = 0
	l.deferredAgain = 0
}
