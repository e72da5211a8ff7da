package jobs

import (
	"context"
	"errors"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// ErrCancelled is the [context.Cause] that a running job sees when it is cancelled.
var ErrCancelled = errors.New("the job was cancelled")

// Cancel cancels one of the queue's jobs from any process, and reports whether it was unfinished. That includes an appended
// job that has no row yet. For an ID of another queue, the error is [rheo.ErrNotFound].
//
// A job that isn't running is cancelled at once, and its event is skipped when it is delivered. In an ordered group,
// the event of a job that was waiting for a retry blocks its key until then, unless you call [rheo.Group.RetryKeyNow].
//
// The context of a running job is cancelled within a second, with the cause [ErrCancelled]. The job stays [Running]
// until its handler returns, and if that returns nil, the job has succeeded after all.
func (t *Table[X]) Cancel(ctx context.Context, id string) (bool, error) {
	isCancelled, err := t.queue.cancel(ctx, id)
	return isCancelled, wrapError("cancel a job", err)
}

func (q *queue) cancel(ctx context.Context, id string) (bool, error) {
	r, findErr := q.findRow(ctx, id, jobtable.State)
	if findErr != nil && !errors.Is(findErr, rheo.ErrNotFound) {
		return false, findErr
	}
	if r == nil && strings.Contains(id, "/") && jobtable.IsText(id) {
		isCancelled, err := q.cancelAppended(ctx, id)
		if isCancelled || err != nil {
			return isCancelled, err
		}
	}
	if r == nil || r.StreamID == "" {
		return false, findErr
	}
	changed, err := jobtable.EditAll(ctx, []*jobtable.Row{r}, (*jobtable.Row).Cancel)
	return changed > 0, err
}

// cancelAppended leaves out scheduled events that have no row, because finding them means reading all scheduled events.
func (q *queue) cancelAppended(ctx context.Context, id string) (bool, error) {
	s, err := q.selectJobs(ctx, Filter{Filter: rheo.Filter{IDs: []string{id}}})
	if err != nil {
		return false, err
	}
	s.keepOwnersOf(id)
	if len(s.search.Sources) == 0 { // the ID starts with another queue's name
		return false, newNotFoundError(id)
	}
	plan, err := s.planCancel(ctx, nil)
	if err != nil {
		return false, err
	}
	outcome, err := plan.apply(ctx)
	return outcome.Changed > 0, err
}

// CancelKey is like [Table.Cancel], but cancels the unfinished jobs of every type that have the key and a row. An empty
// key matches no job. To include appended and scheduled jobs that have no row yet, which takes a search of the log, use
// [Admin.PlanCancel].
func (t *Table[X]) CancelKey(ctx context.Context, key string) (bool, error) {
	changed, err := t.queue.cancelKey(ctx, key)
	return changed > 0, wrapError("cancel the jobs of a key", err)
}

func (q *queue) cancelKey(ctx context.Context, key string) (changed int, err error) {
	if !jobtable.IsText(key) {
		return 0, nil
	}
	s, err := q.selectJobs(ctx, Filter{})
	if err != nil {
		return 0, err
	}
	s.search.Keys = []string{key}
	s.search.Statuses = jobtable.UnfinishedStatuses
	var all []*jobtable.Row
	for r, err := range s.listRows(ctx) {
		if err != nil {
			return 0, err
		}
		all = append(all, r)
	}
	for _, rows := range splitForCancel(all) {
		n, err := jobtable.EditAll(ctx, rows, (*jobtable.Row).Cancel)
		changed += n
		if err != nil {
			return changed, err
		}
	}
	return changed, nil
}

// splitForCancel puts the waiting jobs before the others, because cancelling a batch's members first would start its last job.
func splitForCancel(rows []*jobtable.Row) [][]*jobtable.Row {
	waiting, others := splitRows(rows, func(r *jobtable.Row) bool { return r.Status == jobtable.Waiting })
	return [][]*jobtable.Row{waiting, others}
}
