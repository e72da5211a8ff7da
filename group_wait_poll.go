package rheo

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// groupWatches lets all waiters for a group share their reads. If 1,000 requests are waiting for their orders, one
// goroutine polls the group for all of them, about 50 times per second. A consumer in the same client triggers an
// immediate poll when it settles an awaited event. Consumers in other processes don't know about waiters, so waiting
// costs them nothing.
//
// The zero value is ready to use.
type groupWatches struct {
	mu      sync.Mutex // also guards each watch's waiters and ids
	byGroup map[store.GroupName]*groupWatch
}

// groupWatch polls one group. The first waiter starts its goroutine, and the last one stops it and waits for it to
// exit.
type groupWatch struct {
	group   *Group
	waiters map[*waiter]struct{}
	ids     map[string]int // number of waiters per event ID

	joined  chan struct{} // signaled when a waiter is added
	settled chan struct{} // signaled when one of the client's consumers settles an awaited event
	stop    context.CancelFunc
	running sync.WaitGroup
}

// wait blocks until w has a result. If ctx is cancelled first, the error explains what w was waiting for.
func (ws *groupWatches) wait(ctx context.Context, g *Group, w *waiter) error {
	watch := ws.add(g, w)
	defer func() {
		if isLast := ws.remove(watch, w); isLast {
			watch.stop()
			watch.running.Wait()
		}
	}()
	return w.awaitResult(ctx)
}

func (ws *groupWatches) add(g *Group, w *waiter) *groupWatch {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	watch := ws.byGroup[g.storeName()]
	if watch == nil {
		watch = ws.startWatch(g)
	}
	watch.waiters[w] = struct{}{}
	for _, id := range w.ids {
		watch.ids[id]++
	}
	timing.TrySend(watch.joined)
	return watch
}

// startWatch requires ws.mu to be held.
func (ws *groupWatches) startWatch(g *Group) *groupWatch {
	//nolint:forbidigo // the reads serve all waiters, so they get neither the trace nor the transaction of the first one
	ctx, stop := context.WithCancel(context.Background())
	watch := &groupWatch{
		group: g, waiters: make(map[*waiter]struct{}), ids: make(map[string]int),
		joined: make(chan struct{}, 1), settled: make(chan struct{}, 1), stop: stop,
	}
	if ws.byGroup == nil {
		ws.byGroup = make(map[store.GroupName]*groupWatch)
	}
	ws.byGroup[g.storeName()] = watch
	watch.running.Go(func() { ws.pollRegularly(ctx, watch) })
	return watch
}

func (ws *groupWatches) remove(watch *groupWatch, w *waiter) (isLast bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(watch.waiters, w)
	for _, id := range w.ids {
		watch.ids[id]--
		if watch.ids[id] == 0 {
			delete(watch.ids, id)
		}
	}
	if len(watch.waiters) > 0 {
		return false
	}
	delete(ws.byGroup, watch.group.storeName())
	return true
}

// noteSettled triggers an immediate poll if any of the events is awaited.
func (ws *groupWatches) noteSettled(g *Group, leases ...*lease.Lease) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	watch := ws.byGroup[g.storeName()]
	if watch != nil && slices.ContainsFunc(leases, func(l *lease.Lease) bool { return watch.ids[l.Event.ID] > 0 }) {
		timing.TrySend(watch.settled)
	}
}

func (ws *groupWatches) hasWaiters(g *Group) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.byGroup[g.storeName()] != nil
}

// listWaiters returns the waiters that have no result yet. Only the watch's goroutine may call it.
func (ws *groupWatches) listWaiters(watch *groupWatch) []*waiter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return withoutDone(slices.Collect(maps.Keys(watch.waiters)))
}

func (ws *groupWatches) pollRegularly(ctx context.Context, watch *groupWatch) {
	var calls timing.CallTime
	failures := 0
	for ctx.Err() == nil {
		var err error
		waiters := ws.listWaiters(watch)
		if len(waiters) > 0 {
			limited, end := calls.WithTimeout(ctx, timing.MaxCallTime)
			err = watch.group.pollOnce(limited, waiters)
			end()
		}
		switch {
		case err == nil:
			failures = 0
			ws.waitForNextPoll(ctx, watch)
		case errkind.IsPermanent(err):
			for _, w := range waiters {
				w.end(err)
			}
		default:
			for _, w := range waiters {
				w.noteFailedPoll(err)
			}
			failures++
			timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		}
	}
}

func (ws *groupWatches) waitForNextPoll(ctx context.Context, watch *groupWatch) {
	lastPoll := time.Now()
	interval := choosePollInterval(ws.listWaiters(watch), lastPoll)
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		select {
		case <-watch.joined:
			timer.Reset(time.Until(lastPoll.Add(minPollInterval)))
		case <-watch.settled:
			return
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

const (
	minPollInterval = 20 * time.Millisecond
	maxPollInterval = time.Second
)

// choosePollInterval grows with the age of the newest waiter, so that a request gets a quick answer, while a deploy
// script that waits for an hour polls only once per second.
func choosePollInterval(waiters []*waiter, now time.Time) time.Duration {
	interval := maxPollInterval
	for _, w := range waiters {
		interval = min(interval, now.Sub(w.since)/200)
	}
	return max(interval, minPollInterval)
}

// pollOnce reads the group's progress, and ends the waiters whose wait is over.
func (g *Group) pollOnce(ctx context.Context, waiters []*waiter) error {
	// If we know all sequence numbers, the store need not number newly committed events first.
	if !slices.ContainsFunc(waiters, lacksSequences) {
		ctx = store.AllowPending(ctx)
	}
	// By a waiter's second poll, the group has usually reached its events, unless the filter excludes them. MarkAwaited
	// makes pgstore wake the group to skip such events, even if there are too many for dropExcluded.
	if slices.ContainsFunc(waiters, isAtSecondPoll) {
		ctx = storehook.MarkAwaited(ctx)
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return err
	}
	for _, w := range waiters {
		if err := w.checkGroup(&info); err != nil {
			w.end(err)
		}
	}
	if err := g.findSequences(ctx, withoutDone(waiters), len(info.Partitions)); err != nil {
		return err
	}
	waiters = withoutDone(waiters)
	g.dropExcluded(store.AllowPending(ctx), waiters, &info)
	var offsets []offset
	for _, w := range waiters {
		for _, e := range w.listAwaited(&info) {
			if e.sequence > 0 {
				offsets = append(offsets, e.offset)
			}
		}
	}
	snapshot, err := g.readSnapshot(store.AllowPending(ctx), &info, sortOffsets(offsets))
	if err != nil {
		return err
	}
	if err := g.verifyOffsets(store.AllowPending(ctx), waiters, snapshot); err != nil {
		return err
	}
	for _, w := range withoutDone(waiters) {
		w.update(snapshot)
	}
	return nil
}

// A filtered group may skip the events that it doesn't want only at its next poll, and a waiter cannot wake the
// consumers of other processes. The waiter therefore applies the group's stored filter itself, and stops waiting for
// the events that the group is going to skip.
//
// This only shortens the wait. If an event cannot be read, the wait still ends when the group has skipped it.

// maxUnreached limits how many events of a partition WaitFor compares with the filter. A group that is further behind
// than this is busy catching up, and skips events as it goes.
const maxUnreached = 2000

// dropExcluded stops waiting for events that the group has not reached and that its filter excludes. To save reads, it
// ignores waiters on their first poll, because by the second poll the group has usually reached the events that it
// wants.
func (g *Group) dropExcluded(ctx context.Context, waiters []*waiter, info *GroupInfo) {
	where, err := info.Config.Filter.parse()
	if err != nil || len(where) == 0 {
		return
	}
	ctx = store.AllowShortPage(ctx)
	if !slices.ContainsFunc(where, isOnPayload) {
		ctx = storehook.AllowOmittedPayloads(ctx)
	}
	unreached := make(map[int][]offset) // by partition
	for _, w := range waiters {
		if w.polls == 0 {
			continue
		}
		for _, at := range w.takeUnreached(info) {
			unreached[at.partition] = append(unreached[at.partition], at)
		}
	}
	excluded := make(map[offset]string) // event IDs
	for partition, offsets := range unreached {
		offsets = sortOffsets(offsets)
		limit := min(len(offsets), maxPageSize)
		readPage := func(after offset) ([]Event, error) {
			request := store.ReadRequest{Stream: g.stream.name, Partition: partition, After: after.sequence, Limit: limit}
			return g.stream.client.store.Read(ctx, request)
		}
		found, _ := findInPages(offsets, limit, readPage, func(e *Event) offset { return offset{e.Partition, e.Sequence} })
		for at, e := range found {
			if !meetsAll(where, &e) {
				excluded[at] = e.ID
			}
		}
	}
	for _, w := range waiters {
		w.dropEvents(excluded)
	}
}

// takeUnreached returns the awaited events that the group has not reached. It returns each of them only once, so that
// a long wait does not keep reading them.
func (w *waiter) takeUnreached(info *GroupInfo) (offsets []offset) {
	for i := range w.events {
		e := &w.events[i]
		if !e.isCompared && e.sequence > 0 && e.sequence > info.Partitions[e.partition].Cursor() {
			e.isCompared = true
			offsets = append(offsets, e.offset)
		}
	}
	if !isAtSecondPoll(w) {
		return offsets
	}
	for partition, last := range w.through {
		cursor := info.Partitions[partition].Cursor()
		if last-cursor > maxUnreached {
			continue
		}
		for sequence := cursor + 1; sequence <= last; sequence++ {
			offsets = append(offsets, offset{partition, sequence})
		}
	}
	return offsets
}

// dropEvents stops waiting for the events in ids. For Wait, the ID must match too, because after a failover another
// event can have the awaited sequence number. For WaitFor, the position moves back to the last remaining event.
func (w *waiter) dropEvents(ids map[offset]string) {
	w.events = slices.DeleteFunc(w.events, func(e awaitedEvent) bool {
		id, ok := ids[e.offset]
		return ok && (e.id == "" || e.id == id)
	})
	for partition := range w.through {
		for ids[offset{partition, w.through[partition]}] != "" {
			w.through[partition]--
		}
	}
}
