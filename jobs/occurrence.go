package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/phash2"
	"github.com/rheo-go/rheo/store"
)

// An occurrence of a unique periodic job has no row while it waits, so the key alone can't keep a backlog from running
// one occurrence after the other. When one is delivered, we therefore work out what would have happened if each had
// asked for the key as it fell due. It is a duplicate if it fell due before the key's last holder finished, or if an
// earlier occurrence has been waiting since then. A job with a period needs none of this, because a success keeps its key.

// findEarlierTwin returns the job of which the delivery's is a duplicate by that rule, or "". The row must have its key.
func (r *run) findEarlierTwin(ctx context.Context, row *jobtable.Row) (twin string, err error) {
	if !jobtable.IsRepeated(r.event) || row.HasPeriod() {
		return "", nil
	}
	// Without the lock, each of the workers that get a backlog at once would search the log.
	deciding := &r.deciding[phash2.Partition(row.UniqueKey, len(r.deciding))]
	deciding.Lock()
	defer deciding.Unlock()
	holder, until, err := r.table.FindLastHolder(ctx, row)
	if err != nil || row.RunAt < until {
		return holder, err
	}
	waiting, err := r.listWaitingBefore(ctx, row, until)
	if err != nil {
		return "", err
	}
	holder, until, err = r.table.FindLastHolder(ctx, row) // the search misses an occurrence that has just started
	if err != nil || row.RunAt < until {
		return holder, err
	}
	waiting = slices.DeleteFunc(waiting, func(w *jobtable.Row) bool { return w.RunAt < until })
	if len(waiting) == 0 {
		return "", nil
	}
	// The oldest gets the key now, which saves the rest of the backlog the search.
	oldest := slices.MinFunc(waiting, func(a, b *jobtable.Row) int { return cmp.Compare(a.RunAt, b.RunAt) })
	if isRestored(oldest) {
		withKey := *oldest
		withKey.WaitWithKey()
		_, twin, err = r.table.Swap(ctx, oldest, &withKey)
	} else {
		_, twin, err = r.table.Add(ctx, oldest)
	}
	return cmp.Or(twin, oldest.ID), err
}

// cancelDuplicate gives an occurrence that is a duplicate its cancelled row ahead of the start, and reports whether it did.
func (r *run) cancelDuplicate(ctx context.Context, owner *jobtable.Stream, id string) bool {
	if r.event.Metadata[jobtable.UniqueEntry] == "" {
		return false
	}
	r.owner = owner
	row := r.table.NewRow(owner, r.group.Name(), id, r.event, r.event.Timestamp)
	row.Locate(r.event)
	twin, err := r.findEarlierTwin(ctx, row)
	if err != nil || twin == "" {
		return false
	}
	row.Skip(jobtable.DescribeTwin(twin))
	isAdded, _, _ := r.table.Add(ctx, row) // after an error, the start decides
	return isAdded
}

// listWaitingBefore returns the undecided occurrences of all classes that fell due from the given time on, but before the row's.
func (r *run) listWaitingBefore(ctx context.Context, row *jobtable.Row, since int64) (waiting []*jobtable.Row, err error) {
	filter := rheo.Filter{
		Types: []string{row.Type}, Where: []rheo.Condition{{Field: "key", Op: "=", Value: row.Key}},
		Since: time.UnixMicro(since), Before: time.UnixMicro(row.RunAt),
	}
	queue := cmp.Or(r.owner.ClassOf(), r.owner.Name)
	for _, stream := range jobtable.ListStreamNames(queue) {
		if len(stream) > store.MaxNameBytes {
			continue
		}
		rowless, stored, err := findUnfinished(ctx, r.table, r.stream.Client().Stream(stream).Group(row.Group), filter, nil)
		if err != nil && !errors.Is(err, rheo.ErrNotFound) { // the queue may not have this priority
			return nil, err
		}
		waiting = slices.Concat(waiting, rowless, slices.DeleteFunc(stored, func(s *jobtable.Row) bool { return !isRestored(s) }))
	}
	return slices.DeleteFunc(waiting, func(w *jobtable.Row) bool { return !w.IsOfSeries(row) }), nil
}

// isRestored reports whether the job is an occurrence that was cancelled and retried before it was due, and has yet to get its key.
func isRestored(r *jobtable.Row) bool {
	return r.IsUnique && r.Status == jobtable.Queued && r.UniqueKey == ""
}
