package pgstore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// PostgreSQL serializes the commits of all transactions that notify, across every database on the server. The store's
// calls therefore don't run NOTIFY in their own transactions. They hand the payload, a notice, to a single goroutine,
// which sends it separately, while consumers in the same process get it immediately. Only SQL functions and user
// transactions (see announceCommit) notify directly.

type notifier struct {
	mu        sync.Mutex
	isRunning bool
	notices   map[string]*notice // by stream
	merged    int                // how many notices have been merged into the map
	ticket    uint64

	channel  atomic.Pointer[string] // the store's channel, as last reported by the database
	probe    probe
	failures *storeparts.FailureLog
}

// notifyWatchers wakes all of the stream's watchers in every process. Use it only for rare changes.
func (p *pgStore) notifyWatchers(stream string) { p.announce(&notice{Stream: stream, WakesAll: true}) }

// notifyGroup announces that the given number of events are due for one group.
func (p *pgStore) notifyGroup(stream, group string, events int) {
	p.announce(&notice{Stream: stream, Due: map[string]int{group: events}})
}

// announce delivers a notice to the watchers in this and all other processes.
func (p *pgStore) announce(n *notice) {
	w := p.watches.find(n.Stream)
	if w == nil {
		p.sendNotice(n)
		return
	}
	n.Taken = w.takeEvents(n)
	merged := p.sendNotice(n)
	w.hear(merged) // use the notice that other processes will get, so that all agree on which of them wakes
}

// sendNotice queues a notice for the other processes. The result also counts the events of the unsent notices that it
// was merged with.
func (p *pgStore) sendNotice(n *notice) (merged *notice) {
	if p.options.WithoutNotify {
		return n
	}
	merged, mustStart := p.notifier.add(n)
	if mustStart {
		p.life.Go(p.notifyOthers)
	}
	return merged
}

func (q *notifier) add(n *notice) (merged *notice, mustStart bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.notices == nil {
		q.notices = make(map[string]*notice)
	}
	waiting := q.notices[n.Stream]
	if waiting == nil {
		waiting = &notice{Stream: n.Stream}
		q.notices[n.Stream] = waiting
	}
	if waiting.Ticket == 0 && n.hasWork() {
		q.ticket++
		waiting.Ticket = q.ticket
	}
	waiting.merge(n)
	q.merged++
	mustStart = !q.isRunning
	q.isRunning = true
	merged = &notice{Stream: n.Stream, Ticket: waiting.Ticket, WakesAll: n.WakesAll, IsBusy: n.IsBusy}
	if n.hasWork() {
		merged.merge(&notice{Types: waiting.Types, Due: waiting.Due, Taken: waiting.Taken})
	}
	return merged, mustStart
}

func (q *notifier) take() (notices map[string]*notice, merged int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	notices = q.notices
	merged = q.merged
	q.notices = nil
	q.merged = 0
	q.isRunning = merged > 0
	return notices, merged
}

// awaitBatch pauses after moving events or sending notices, so that the next batch can fill up. The pause grows with
// the number of items, so that heavier load leads to larger batches and fewer fetches.
func awaitBatch(ctx context.Context, began time.Time, items int, longest time.Duration) {
	const (
		shortest = 4 * time.Millisecond
		perItem  = time.Millisecond
	)
	interval := min(shortest+time.Duration(items)*perItem, longest)
	select {
	case <-time.After(interval - time.Since(began)):
	case <-ctx.Done():
	}
}

func (p *pgStore) notifyOthers() {
	const longestBatch = 20 * time.Millisecond
	ctx := p.life.Context()
	for ctx.Err() == nil {
		notices, merged := p.notifier.take()
		if merged == 0 {
			return
		}
		began := time.Now()
		p.notifyChannel(ctx, notices)
		awaitBatch(ctx, began, merged, longestBatch)
	}
}

func (p *pgStore) notifyChannel(ctx context.Context, notices map[string]*notice) {
	var payloads []string
	for _, n := range notices {
		n.From = p.id
		payloads = append(payloads, n.listPayloads()...)
	}
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var channel string
	err := p.pool.roundTrip(limited, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("notify"), p.names.quoteName("pending"), payloads).QueryRow(scanRow(new(bool), &channel, nil, nil))
	})
	if err == nil {
		p.notifier.channel.Store(&channel)
	}
	_ = p.notifier.failures.Note(ctx, err)
}
