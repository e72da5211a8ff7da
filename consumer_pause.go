package rheo

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// If everything fails, the reason is probably a service that the handler needs, and not the events. So the consumer pauses: it gives
// back the events that it holds, tries a few from time to time, and goes on when one succeeds. If only a few keys or one type fail,
// it holds those instead; see consumer_holds.go.

// pauseAfter is the number of new events that must fail in a row.
const pauseAfter = 20

// pauseRounds is the time between two rounds of tries.
var pauseRounds = backoff{min: time.Second, max: 15 * time.Second}

const (
	mostTries   = 10               // in a round
	tryFrom     = 1000             // how many events a round fetches, to choose from
	tryTime     = 15 * time.Second // how long a round waits for one event
	shortPause  = 10 * time.Second // after it, no event has to wait long for its next attempt
	retryAllGap = time.Hour        // so that many short outages do not use up the attempts of an event
)

// pause notices when everything fails.
type pause struct {
	run      *run
	failures atomic.Int64           // in a row
	reason   atomic.Pointer[string] // of the last one
	holds    *holds
	delayed  delayedEvents

	mu     sync.Mutex
	streak []traits // of these failures

	// Only the fetch loop uses these fields:
	retriedAll  map[scope]time.Time // when all events of a hold were made due; the empty scope is for the pause
	heldInFetch int                 // how many events of the last fetch were held
}

func newPause(r *run, handlers int) *pause {
	return &pause{run: r, holds: newHolds(handlers), retriedAll: make(map[scope]time.Time)}
}

// threshold returns how many failures are needed. In an ordered group a partition stands still behind the first event that fails, so retries
// count, too, and five for each partition are enough.
func (p *pause) threshold() int64 {
	if p.run.isOrdered() {
		return min(5*int64(p.run.partitionCount), pauseAfter)
	}
	return pauseAfter
}

func (p *pause) isOn() bool { return p != nil && p.failures.Load() >= p.threshold() }

// recordResults counts what one call of the handler has decided. It returns true if the consumer must pause now, or if a hold begins or ends.
func (p *pause) recordResults(batch []pendingSettle) (isNews bool) {
	if p == nil {
		return false
	}
	var failed []traits
	hasSucceeded := false
	for i := range batch {
		d, l := &batch[i].decision, batch[i].lease
		switch d.outcome {
		case store.Acknowledge:
			hasSucceeded = true
			isNews = p.holds.recordSuccess(l.traits) || isNews
		case store.Retry:
			isHeld, reason := p.holds.has(l.traits), d.reason
			if !isHeld && (p.run.isOrdered() || l.event.Attempt == 1) { // retries do not count, because a few bad events come again and again
				failed = append(failed, l.traits)
			}
			p.reason.Store(&reason)
			d.isQuiet = p.isOn() || isHeld
			if !l.notDueUntil.IsZero() && d.isOwnDelay {
				*d = l.putOff(0)
			} else if !l.notDueUntil.IsZero() {
				*d = decision{outcome: store.Release, delay: max(d.delay, time.Until(l.notDueUntil))}
			}
		}
	}
	if hasSucceeded && p.failures.Load() > 0 { // else there is nothing to write, and handlers do not slow each other down
		p.endStreak()
	}
	return p.recordFailures(failed, !hasSucceeded) || isNews
}

// recordFailures counts the failures of one call. They count once, because a single event of a batch may be the reason.
func (p *pause) recordFailures(failed []traits, areAll bool) (isNews bool) {
	if len(failed) == 0 {
		return false
	}
	slices.SortFunc(failed, func(a, b traits) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.eventType, b.eventType)) })
	if areAll {
		p.mu.Lock()
		if !p.isOn() {
			p.streak = append(p.streak, slices.Compact(slices.Clone(failed))...)
		}
		isNews = p.failures.Add(1) == p.threshold()
		p.mu.Unlock()
	}
	for i, t := range failed {
		if t.key != "" && (i == 0 || t.key != failed[i-1].key) && !p.isOn() && !p.run.hasOrdering() {
			isNews = p.holds.recordFailure(t.key, *p.reason.Load()) || isNews
		}
	}
	return isNews
}

func (p *pause) endStreak() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures.Store(0)
	p.streak = nil
}

// failingScopes returns the keys of the failures if they are few, or else their type if they have the same.
func (p *pause) failingScopes() []scope {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, most := range []int{pauseAfter / 2, 1} {
		found := make(map[scope]bool)
		for _, t := range p.streak {
			found[t.scopes()[i]] = true
		}
		if len(found) <= most && !found[traits{}.scopes()[i]] {
			return slices.Collect(maps.Keys(found))
		}
	}
	return nil
}

// putOff returns the decision to give an event back for a time. If it was made due only to be tried, it waits at least as long as before.
func (l *heldLease) putOff(delay time.Duration) decision {
	return decision{outcome: store.Release, delay: max(delay, time.Until(l.notDueUntil), 0), isOwnDelay: l.event.Attempt > 1}
}

// pauseUntilSuccess returns when an event has succeeded, when the failing ones are held, or when the run stops. Or it returns an error that
// waiting does not fix.
func (r *run) pauseUntilSuccess(ctx context.Context, to dispatcher) error {
	began, tries := time.Now(), 0
	r.settler.releaseUnstarted(r.leases.list())
	s := &search{scopes: r.pause.failingScopes(), looked: make(map[int]int64)}
	if r.holdFailing(ctx, s) {
		return nil
	}
	r.report.pauseBegan(ctx, r.pause)
	for round, next := 1, time.Now().Add(pauseRounds.delay(1)); ; {
		wait := time.Until(next)
		if len(s.scopes) > 0 {
			wait = min(wait, searchInterval)
		}
		if r.waitUntil(wait, func() bool { return !r.pause.isOn() }) {
			break
		}
		if r.isStopping() {
			return nil
		}
		if r.holdFailing(ctx, s) {
			r.report.sendNotice(ctx, observe.Resumed, nil)
			return nil
		}
		if time.Now().Before(next) {
			continue
		}
		n, err := r.tryEvents(ctx, to, min(1<<min(round-1, 10), mostTries))
		if r.endsRun(err) {
			return err
		}
		if err != nil {
			r.fetches.recordFailure(ctx, err)
		}
		round++
		tries, next = tries+n, time.Now().Add(pauseRounds.delay(round))
	}
	took := time.Since(began)
	r.report.pauseEnded(ctx, took, tries)
	r.retryAll(ctx, scope{}, took)
	return nil
}

// retryAll makes the events due that have failed during a hold or, for the empty scope, during a pause.
func (r *run) retryAll(ctx context.Context, s scope, took time.Duration) {
	p := r.pause
	maps.DeleteFunc(p.retriedAll, func(_ scope, at time.Time) bool { return time.Since(at) > retryAllGap })
	if _, isRecent := p.retriedAll[s]; isRecent || took <= shortPause {
		return
	}
	p.retriedAll[s] = time.Now()
	r.retryNow(ctx, p.delayed.take(maxDelayed, func(t traits) bool { return (s == scope{} || t.isIn(s)) && !p.holds.has(t) }))
}

// tryEvents handles up to n events one after the other, until one succeeds. It prefers events that have not failed yet, and chooses among
// them at random, because there may be many bad ones in a row.
func (r *run) tryEvents(ctx context.Context, to dispatcher, n int) (tries int, err error) {
	batches, err := r.leaseTries(ctx)
	rand.Shuffle(len(batches), func(i, j int) { batches[i], batches[j] = batches[j], batches[i] })
	slices.SortStableFunc(batches, func(a, b []*heldLease) int {
		return cmp.Compare(min(a[0].event.Attempt, 2), min(b[0].event.Attempt, 2))
	})
	var chosen, others []*heldLease
	for _, batch := range batches {
		if len(chosen) < n {
			chosen, batch = append(chosen, batch[0]), batch[1:]
		}
		others = append(others, batch...)
	}
	r.settler.releaseUnstarted(others)
	for _, l := range chosen {
		if r.pause.isOn() && !r.isStopping() {
			tries++
			l.isTry = true
			to.dispatch([][]*heldLease{{l}})
			r.waitUntil(tryTime, func() bool { return !r.leases.has(l) })
		}
		r.settler.releaseUnstarted([]*heldLease{l})
	}
	return tries, err
}

// leaseTries leases events to choose from. If none is due, it takes one that waits for its next attempt.
func (r *run) leaseTries(ctx context.Context) ([][]*heldLease, error) {
	for hasWoken := false; !r.isStopping(); {
		limit := min(tryFrom, r.leases.countFree())
		if limit <= 0 {
			break
		}
		batches, report, err := r.leaseUnheld(ctx, limit)
		switch {
		case err != nil || len(batches) > 0:
			return batches, err
		case report.Skipped > 0: // there may be more behind them, when the store has them back
			r.waitUntil(time.Second, func() bool { return r.leases.countFree() >= limit })
		case hasWoken:
			return nil, nil
		default:
			hasWoken = true
			r.retryNow(ctx, r.pause.delayed.take(1, func(t traits) bool { return !r.pause.holds.has(t) }))
		}
	}
	return nil, nil
}

// retryNow makes events due that wait for their next attempt. If that fails, they wait for their own time.
func (r *run) retryNow(ctx context.Context, places []place) {
	for some := range slices.Chunk(places, store.MaxBatch) {
		limited, end := r.fetches.limitTime(ctx, maxCallTime)
		_, _ = r.client.store.Repair(limited, store.RepairRequest{
			Stream: r.group.stream.name, Group: r.group.name, Action: store.RetryNow, Ranges: rangesOf(some),
		})
		end()
	}
}

// delayedEvents has the failed events whose delay this consumer has chosen. Only these may be made due early: the store does not know which
// delays a handler has asked for. It is safe for concurrent use.
type delayedEvents struct {
	mu       sync.Mutex
	events   map[place]delayedEvent
	prunedAt time.Time
}

type delayedEvent struct {
	traits
	due     time.Time
	isWoken bool // another process may have had it since
	isTry   bool // it was woken only to be tried
}

// maxDelayed limits the memory. Further events wait for their own time.
const maxDelayed = 50_000

func (d *delayedEvents) add(l *heldLease, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if d.events == nil {
		d.events = make(map[place]delayedEvent)
	}
	if now.Sub(d.prunedAt) > 10*time.Second {
		d.prunedAt = now
		maps.DeleteFunc(d.events, func(_ place, e delayedEvent) bool { return e.due.Before(now) })
	}
	if len(d.events) < maxDelayed {
		d.events[l.place()] = delayedEvent{traits: traits{strings.Clone(l.key), strings.Clone(l.eventType)}, due: now.Add(delay)}
	}
}

// take returns up to n events, chosen at random, that the caller will make due. If n is 1, that is for a try.
func (d *delayedEvents) take(n int, wants func(traits) bool) (places []place) {
	d.mu.Lock()
	defer d.mu.Unlock()
	soon := time.Now().Add(time.Second) // another process may get these first
	for at, e := range d.events {
		if len(places) == n {
			break
		}
		if !e.isWoken && e.due.After(soon) && wants(e.traits) {
			e.isWoken, e.isTry = true, n == 1
			d.events[at], places = e, append(places, at)
		}
	}
	return places
}

// recordFetched forgets the events. Those that were woken for a try get the time until which they would have waited.
func (d *delayedEvents) recordFetched(batches [][]*heldLease) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.events) == 0 {
		return
	}
	for _, l := range slices.Concat(batches...) {
		if e := d.events[l.place()]; e.isTry {
			l.notDueUntil = e.due
		}
		delete(d.events, l.place())
	}
}

func (r *reporter) pauseBegan(ctx context.Context, p *pause) {
	reason := *p.reason.Load()
	r.logger.LogAttrs(ctx, slog.LevelWarn, "everything fails, so the consumer pauses; it tries a few events from time to time, and goes "+
		"on by itself when one succeeds", slog.Int64("failures", p.failures.Load()), slog.String("error", reason))
	r.sendNotice(ctx, observe.Paused, errors.New(reason))
}

func (r *reporter) pauseEnded(ctx context.Context, took time.Duration, tries int) {
	r.logger.LogAttrs(ctx, slog.LevelInfo, "an event has succeeded, so the consumer goes on",
		slog.Duration("paused", took.Round(time.Millisecond)), slog.Int("tries", tries))
	r.sendNotice(ctx, observe.Resumed, nil)
}
