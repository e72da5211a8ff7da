package jobs

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// One goroutine polls for the cancellations of all the jobs that a client is running from a SQL table, and another saves
// their progress. The first job starts them and the last one stops them, so that they also work in a consumer that the queue
// didn't make.

const cancelInterval = 400 * time.Millisecond

type runningJobs struct {
	mu          sync.Mutex
	byID        map[string]*run // an earlier run of the same job has lost its lease, and needs no watching
	count       int
	stopPolling func()
}

// watchRun cancels the run's context if its job is cancelled before end is called.
func (c *class) watchRun(ctx context.Context, r *run) (end func()) {
	running := &c.findBackground().running
	running.mu.Lock()
	defer running.mu.Unlock()
	if running.count == 0 {
		running.byID = make(map[string]*run)
		running.stopPolling = c.startPolling(ctx)
	}
	running.count++
	running.byID[r.row.ID] = r
	return func() {
		close(r.ended)
		running.remove(r)()
	}
}

// remove returns what the caller has to do without the lock.
func (j *runningJobs) remove(r *run) (finish func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.byID[r.row.ID] == r {
		delete(j.byID, r.row.ID)
	}
	j.count--
	if j.count > 0 {
		return func() {}
	}
	return j.stopPolling
}

func (j *runningJobs) find(id string) *run {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.byID[id]
}

func (j *runningJobs) list() []*run {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Collect(maps.Values(j.byID))
}

// awaitSave waits if an earlier run of the job has only its save left. After an outage that has outlasted the lease, the
// redelivery would otherwise race with that save, and could repeat a job that has succeeded.
func (j *runningJobs) awaitSave(ctx context.Context, id string) {
	earlier := j.find(id)
	if earlier == nil || !earlier.isSaving.Load() {
		return
	}
	select {
	case <-earlier.ended:
	case <-ctx.Done():
	case <-time.After(maxCallTime):
	}
}

func (c *class) startPolling(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var polling sync.WaitGroup
	polling.Go(func() { repeatAfterWait(ctx, cancelInterval, c.cancelRuns) })
	polling.Go(func() { repeatAfterWait(ctx, progressInterval, c.findBackground().running.saveProgress) })
	return func() {
		cancel()
		polling.Wait()
	}
}

func repeatAfterWait(ctx context.Context, interval time.Duration, step func(context.Context)) {
	for {
		timing.WaitUnlessEnded(interval, ctx.Done())
		if ctx.Err() != nil {
			return
		}
		step(ctx)
	}
}

func (c *class) cancelRuns(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// Jobs continue while the database is unreachable, which the consumer reports.
	stopping, _ := c.table.ListStopping(limited)
	for _, job := range stopping {
		r := c.findBackground().running.find(job.ID)
		if r != nil {
			r.cancel(ErrCancelled)
		}
	}
}
