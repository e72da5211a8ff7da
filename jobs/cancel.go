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

// Cancel cancels a job from any process, and reports whether it was unfinished. That includes an appended job that has
// no row yet.
//
// A job that isn't running is cancelled at once, and its event is skipped when it is delivered. In an ordered group,
// the event of a job that was waiting for a retry blocks its key until then, unless you call [rheo.Group.RetryKeyNow].
//
// The context of a running job is cancelled within a second, with the cause [ErrCancelled]. The job stays [Running]
// until its handler returns, and if that returns nil, the job has succeeded after all.
func (t *Table[X]) Cancel(ctx context.Context, id string) (bool, error) {
	const action = "cancel a job"
	c := t.own
	r, err := c.findRow(ctx, id, jobtable.State)
	switch {
	case err != nil:
		return false, wrapError(action, err)
	case r == nil && strings.Contains(id, "/") && jobtable.IsText(id):
		isCancelled, err := c.cancelAppended(ctx, id)
		return isCancelled, wrapError(action, err)
	case r == nil || r.StreamID == "":
		return false, nil
	}
	changed, err := jobtable.EditAll(ctx, []*jobtable.Row{r}, (*jobtable.Row).Cancel)
	return changed > 0, wrapError(action, err)
}

// cancelAppended leaves out scheduled events that have no row, because finding them means reading all scheduled events.
func (c *class) cancelAppended(ctx context.Context, id string) (bool, error) {
	sources, err := c.listSources(ctx)
	if err != nil {
		return false, err
	}
	s, err := newSelection(c.stream.Client(), &Filter{Filter: rheo.Filter{IDs: []string{id}}}, sources, true)
	if err != nil {
		return false, err
	}
	s.keepOwnersOf(id)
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
	changed, err := t.own.cancelKey(ctx, key)
	return changed > 0, wrapError("cancel the jobs of a key", err)
}

func (c *class) cancelKey(ctx context.Context, key string) (changed int, err error) {
	if !jobtable.IsText(key) {
		return 0, nil
	}
	sources, err := c.listSources(ctx)
	if err != nil {
		return 0, err
	}
	search := jobtable.Search{Sources: sources, Keys: []string{key}, Statuses: jobtable.UnfinishedStatuses}
	var all []*jobtable.Row
	for rows, err := range search.Pages(ctx) {
		if err != nil {
			return 0, err
		}
		all = append(all, rows...)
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
	waiting, others := splitRows(rows, (*jobtable.Row).IsUnpublished)
	return [][]*jobtable.Row{waiting, others}
}
