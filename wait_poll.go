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

// groupWatches lets all waiters of a group share their reads. If 1,000 requests wait for their orders, one goroutine looks at the group for all
// of them, 50 times a second. A consumer of the same client makes it look at once when it has finished an awaited event. Consumers of other
// processes know nothing of waiters, so waiting costs them nothing.
//
// The zero value is ready for use.
type groupWatches struct {
	mu      sync.Mutex // also guards the waiters and IDs of each watch
	byGroup map[store.GroupName]*groupWatch
}

// groupWatch looks at one group. Its first waiter starts its goroutine. The last one stops it, and waits for it.
type groupWatch struct {
	group   *Group
	waiters map[*waiter]struct{}
	ids     map[string]int // how often each ID is awaited

	joined  chan struct{} // receives a value when there is a new waiter
	settled chan struct{} // receives a value when a consumer of the client has settled an awaited event
	stop    context.CancelFunc
	running sync.WaitGroup
}

// wait returns the result of the waiter, or why there is none when ctx is cancelled.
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

// startWatch adds a watch without waiters. The caller holds the lock.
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
	watch.running.Go(func() { ws.lookRegularly(ctx, watch) })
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

// noteSettled makes the watch of the group look at once, if somebody waits for one of the events.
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

// listWaiters returns the waiters that have no result yet. Only the goroutine of the watch calls it.
func (ws *groupWatches) listWaiters(watch *groupWatch) []*waiter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return withoutDone(slices.Collect(maps.Keys(watch.waiters)))
}

// lookRegularly is the goroutine of a watch.
func (ws *groupWatches) lookRegularly(ctx context.Context, watch *groupWatch) {
	var calls timing.CallTime
	failures := 0
	for ctx.Err() == nil {
		var err error
		waiters := ws.listWaiters(watch)
		if len(waiters) > 0 {
			limited, end := calls.WithTimeout(ctx, timing.MaxCallTime)
			err = watch.group.lookOnce(limited, waiters)
			end()
		}
		switch {
		case err == nil:
			failures = 0
			ws.waitForNextLook(ctx, watch)
		case errkind.IsPermanent(err):
			for _, w := range waiters {
				w.end(err)
			}
		default:
			for _, w := range waiters {
				w.noteFailedLook(err)
			}
			failures++
			timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		}
	}
}

func (ws *groupWatches) waitForNextLook(ctx context.Context, watch *groupWatch) {
	lastLook := time.Now()
	interval := lookInterval(ws.listWaiters(watch), lastLook)
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		select {
		case <-watch.joined:
			timer.Reset(time.Until(lastLook.Add(minLookInterval)))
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
	minLookInterval = 20 * time.Millisecond
	maxLookInterval = time.Second
)

// lookInterval is a 200th of the time that the newest waiter has waited. So a request is answered soon, and a deploy script that waits for
// an hour reads once a second.
func lookInterval(waiters []*waiter, now time.Time) time.Duration {
	interval := maxLookInterval
	for _, w := range waiters {
		interval = min(interval, now.Sub(w.since)/200)
	}
	return max(interval, minLookInterval)
}

// lookOnce reads what the waiters need to know, and ends those whose wait is over.
func (g *Group) lookOnce(ctx context.Context, waiters []*waiter) error {
	if !slices.ContainsFunc(waiters, lacksSequences) { // else the store must first number the events of transactions
		ctx = store.AllowPending(ctx)
	}
	// By its second look, the group has usually reached a waiter's events, unless its filter excludes them. The mark
	// makes pgstore wake the group to skip such events, even if they are too many for dropExcluded.
	if slices.ContainsFunc(waiters, isAtSecondLook) {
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
	var places []place
	for _, w := range waiters {
		for _, e := range w.listAwaited(&info) {
			if e.sequence > 0 {
				places = append(places, e.place)
			}
		}
	}
	look, err := g.readLook(store.AllowPending(ctx), &info, sortPlaces(places))
	if err != nil {
		return err
	}
	if err := g.verifyPlaces(store.AllowPending(ctx), waiters, look); err != nil {
		return err
	}
	for _, w := range withoutDone(waiters) {
		w.update(look)
	}
	return nil
}
