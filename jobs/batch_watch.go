package jobs

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/timing"
)

// The workers publish the last job of a batch once its members have finished. Each checks a batch shortly after it has
// handled one of the members. That misses a batch whose worker crashed just then, or whose last member was cancelled
// elsewhere, so while any jobs are waiting, each worker also goes round all of them, a page per second. The sweep in
// reconcile.go finds out that there are any, at no cost to a queue without batches.

const (
	batchPause    = 100 * time.Millisecond // lets one check serve many members
	batchInterval = time.Second
)

// batchWatcher publishes the finished batches of all classes. It is safe for concurrent use.
type batchWatcher struct {
	queue        *queue
	wake         chan struct{}
	hasPublished atomic.Bool

	mu    sync.Mutex
	noted map[string]bool // the IDs of last jobs
}

func newBatchWatcher(queue *queue) *batchWatcher {
	return &batchWatcher{queue: queue, wake: make(chan struct{}, 1), noted: make(map[string]bool)}
}

// note asks for a check of the batch with the given last job, and starts the rounds.
func (w *batchWatcher) note(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noted[id] = true
	timing.TrySend(w.wake)
}

func (w *batchWatcher) takeNoted() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	ids := slices.Collect(maps.Keys(w.noted))
	clear(w.noted)
	return ids
}

// keepPublishing is a [task] that never fails.
func (w *batchWatcher) keepPublishing(ctx context.Context) error {
	sweeps := w.newSweeps()
	var nextPage <-chan time.Time // nil while no job is known to be waiting
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case <-w.wake:
			err = w.publish(ctx, w.takeNoted())
			if nextPage == nil {
				nextPage = time.After(batchInterval)
			}
		case <-nextPage:
			var hasWaiting bool
			hasWaiting, err = w.publishNextPages(ctx, sweeps)
			nextPage = nil
			if hasWaiting || err != nil {
				nextPage = time.After(batchInterval)
			}
		}
		if err != nil {
			w.queue.byPriority[Normal].warn(ctx, "cannot start the last job of a batch; trying again", err)
		}
		timing.WaitUnlessEnded(batchPause, ctx.Done())
	}
}

func (w *batchWatcher) newSweeps() map[*class]*jobtable.Sweep {
	sweeps := make(map[*class]*jobtable.Sweep)
	for _, c := range w.queue.list() {
		sweeps[c] = &jobtable.Sweep{Status: jobtable.Waiting}
	}
	return sweeps
}

// publishAll makes one whole round.
func (w *batchWatcher) publishAll(ctx context.Context) error {
	for sweeps := w.newSweeps(); len(sweeps) > 0; {
		if _, err := w.publishNextPages(ctx, sweeps); err != nil {
			return err
		}
		maps.DeleteFunc(sweeps, func(_ *class, s *jobtable.Sweep) bool { return s.IsAtStart() })
	}
	return nil
}

func (w *batchWatcher) publishNextPages(ctx context.Context, sweeps map[*class]*jobtable.Sweep) (hasWaiting bool, err error) {
	listing, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	var ids []string
	for c, sweep := range sweeps {
		stream := c.known.Load()
		if stream == nil { // the class doesn't exist
			continue
		}
		hasWaiting = hasWaiting || !sweep.IsAtStart()
		pages, err := c.table.AdvanceSweeps(listing, stream.ID, jobtable.ListSize, sweep)
		if err != nil {
			return false, err
		}
		for _, r := range pages[jobtable.Waiting] {
			ids = append(ids, r.ID)
		}
	}
	return hasWaiting || len(ids) > 0, w.publish(ctx, ids)
}

func (w *batchWatcher) publish(ctx context.Context, ids []string) error {
	hasPublished, err := w.queue.publishReady(ctx, ids)
	if hasPublished {
		w.hasPublished.Store(true)
	}
	return err
}
