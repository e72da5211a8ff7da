package jobs

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timing"
)

// ErrCancelled is the [context.Cause] that a running job sees when it is cancelled.
var ErrCancelled = errors.New("the job was cancelled")

// Cancel cancels a job from any process, and reports whether it was unfinished.
//
// A job that isn't running is cancelled at once, and its event is skipped when it is delivered. In an ordered group,
// the event of a job that was waiting for a retry blocks its key until then, unless you call [rheo.Group.RetryKeyNow].
//
// The context of a running job is cancelled within a second, with the cause [ErrCancelled]. The job stays [Running], and
// a unique one keeps its key, until its handler returns. If the handler returns nil, the job has succeeded after all.
func (t *Table[X]) Cancel(ctx context.Context, id string) (bool, error) {
	if !isText(id) {
		return false, nil
	}
	isChanged, err := t.queue.db.update(ctx, "cancel", time.Now().UnixMicro(), id)
	return isChanged, explainError("cancel a job", err, rheo.ErrAmbiguous)
}

// CancelKey is like [Table.Cancel], but cancels the unfinished jobs of every type that have the key. An empty key
// matches no job.
func (t *Table[X]) CancelKey(ctx context.Context, key string) (bool, error) {
	const action = "cancel the jobs of a key"
	if !isText(key) {
		return false, nil
	}
	ids, err := t.queue.db.direct().readStrings(ctx, "list_unfinished_of_key", key)
	if err != nil {
		return false, explainError(action, err, rheo.ErrUnavailable)
	}
	rows, err := t.queue.db.updateList(ctx, "cancel", ids, time.Now().UnixMicro())
	return rows > 0, explainError(action, err, rheo.ErrAmbiguous)
}

// One goroutine polls for the cancellations of all the jobs that a queue is running in this process. The first job
// starts it and the last one stops it, so that it also works in a consumer that the table didn't make.

const cancelInterval = 400 * time.Millisecond

type runningJobs struct {
	mu          sync.Mutex
	byID        map[string]*run // an earlier run of the same job has lost its lease, and needs no watching
	count       int
	stopPolling func()
}

// watchRun cancels the run's context if its job is cancelled before end is called.
func (q *queue) watchRun(ctx context.Context, r *run) (end func()) {
	running := &q.running
	running.mu.Lock()
	defer running.mu.Unlock()
	if running.count == 0 {
		running.byID = make(map[string]*run)
		running.stopPolling = q.startPolling(ctx)
	}
	running.count++
	running.byID[r.id] = r
	return func() {
		close(r.ended)
		running.remove(r)()
	}
}

// remove returns what the caller has to do without the lock.
func (j *runningJobs) remove(r *run) (finish func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.byID[r.id] == r {
		delete(j.byID, r.id)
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
	}
}

func (q *queue) startPolling(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var polling sync.WaitGroup
	polling.Go(func() {
		for {
			timing.WaitUnlessEnded(cancelInterval, ctx.Done())
			if ctx.Err() != nil {
				return
			}
			q.cancelRuns(ctx)
		}
	})
	return func() {
		cancel()
		polling.Wait()
	}
}

func (q *queue) cancelRuns(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// Jobs continue while the database is unreachable, which the consumer reports.
	ids, _ := q.db.direct().readStrings(limited, "list_cancelled_runs")
	for _, id := range ids {
		r := q.running.find(id)
		if r != nil {
			r.cancel(ErrCancelled)
		}
	}
}
