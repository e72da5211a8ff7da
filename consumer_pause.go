package rheo

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// If everything fails, the reason is probably a service that the handler needs, and not the events. So the consumer pauses: it gives
// back the events that it holds, tries a few from time to time, and goes on when one succeeds.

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
	ordered  bool
	limit    int64
	failures atomic.Int64           // in a row
	reason   atomic.Pointer[string] // of the last one

	retriedAll time.Time // when all events of the group were made due
}

// setThreshold sets how many failures are needed. In an ordered group a partition stands still behind the first event that fails, so retries
// count, too, and five for each partition are enough.
func (p *pause) setThreshold(ordered bool, partitions int) {
	if p == nil {
		return
	}
	p.ordered, p.limit = ordered, pauseAfter
	if ordered {
		p.limit = min(5*int64(partitions), pauseAfter)
	}
}

func (p *pause) isOn() bool { return p != nil && p.failures.Load() >= p.limit }

// recordResults counts what one call of the handler has decided. A batch that fails counts once, because a single event may be the reason.
// Retries do not count, because a few bad events come again and again. It returns true if the consumer must pause now.
func (p *pause) recordResults(batch []pendingSettle) (begins bool) {
	if p == nil {
		return false
	}
	hasFailed := false
	for i := range batch {
		d, l := &batch[i].decision, batch[i].lease
		switch d.outcome {
		case store.Acknowledge:
			if p.failures.Load() > 0 { // else there is nothing to write, and handlers do not slow each other down
				p.failures.Store(0)
			}
			return false
		case store.Retry:
			hasFailed = hasFailed || p.ordered || l.event.Attempt == 1
			reason := d.reason
			p.reason.Store(&reason)
			d.isQuiet = p.isOn()
			if !l.notDueUntil.IsZero() {
				*d = decision{outcome: store.Release, delay: max(time.Until(l.notDueUntil), 0)}
			}
		}
	}
	return hasFailed && p.failures.Add(1) == p.limit
}

// pauseUntilSuccess returns when an event has succeeded or the run stops, or an error that waiting does not fix.
func (r *run) pauseUntilSuccess(ctx context.Context, to dispatcher) error {
	began, tries := time.Now(), 0
	r.settler.releaseUnstarted(r.leases.list())
	r.report.pauseBegan(ctx, r.pause)
	for round := 1; ; round++ {
		hasEnded := r.waitUntil(pauseRounds.delay(round), func() bool { return !r.pause.isOn() })
		if r.isStopping() {
			return nil
		}
		if hasEnded {
			break
		}
		n, err := r.tryEvents(ctx, to, min(1<<min(round-1, 10), mostTries))
		if r.endsRun(err) {
			return err
		}
		if err != nil {
			r.fetches.recordFailure(ctx, err)
		}
		tries += n
	}
	took := time.Since(began)
	r.report.pauseEnded(ctx, took, tries)
	if took > shortPause && time.Since(r.pause.retriedAll) > retryAllGap {
		r.pause.retriedAll = time.Now()
		r.retryNow(ctx, nil)
	}
	return nil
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
	limit := min(tryFrom, r.leases.countFree())
	if limit <= 0 {
		return nil, nil
	}
	batches, _, err := r.leaseEvents(ctx, limit, false)
	if err != nil || len(batches) > 0 {
		return batches, err
	}
	waiting := r.chooseWaiting(ctx)
	if waiting == nil {
		return nil, nil
	}
	r.retryNow(ctx, map[int][]store.Range{waiting.Partition: {{From: waiting.Sequence, To: waiting.Sequence}}})
	batches, _, err = r.leaseEvents(ctx, limit, false)
	for _, batch := range batches {
		if batch[0].place() == (place{waiting.Partition, waiting.Sequence}) {
			batch[0].notDueUntil = waiting.Until
		}
	}
	return batches, err
}

// chooseWaiting returns one of the events that wait for their next attempt, or nil if there is none.
func (r *run) chooseWaiting(ctx context.Context) *store.PendingEvent {
	ctx, end := r.fetches.limitTime(ctx, maxCallTime)
	defer end()
	page, _ := r.client.store.Pending(ctx, store.PendingRequest{Stream: r.group.stream.name, Group: r.group.name, Limit: tryFrom})
	page = slices.DeleteFunc(page, func(e store.PendingEvent) bool {
		isMine := len(r.partitions) == 0 || slices.Contains(r.partitions, e.Partition)
		return !isMine || e.Consumer != "" || e.Attempts == 0 || e.Until.IsZero()
	})
	if len(page) == 0 {
		return nil
	}
	return &page[rand.IntN(len(page))]
}

// retryNow makes events due that wait for their next attempt: those in the ranges, or all. If that fails, they wait for their own time.
func (r *run) retryNow(ctx context.Context, ranges map[int][]store.Range) {
	ctx, end := r.fetches.limitTime(ctx, maxCallTime)
	defer end()
	_, _ = r.client.store.Repair(ctx, store.RepairRequest{
		Stream: r.group.stream.name, Group: r.group.name, Action: store.RetryNow, Ranges: ranges,
	})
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
