package jobs

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Erase is [rheo.Stream.Erase] for the queue with all its priorities, but returns the number of jobs that it has erased instead of the
// number of events. Both remove the key, arguments, metadata, errors and result of the matching jobs, even if their
// events are already gone, and cancel those that are unfinished. Repeat the call until it succeeds.
//
// Without keys or IDs in the filter, Erase reads all of the stream's rows.
func (t *Table[X]) Erase(ctx context.Context, filter rheo.Filter) (int64, error) {
	return rheohook.Jobs.Erase(t.own.stream, ctx, filter)
}

// EraseKeys is like [Table.Erase] for the jobs that have one of the keys. With no keys it does nothing.
func (t *Table[X]) EraseKeys(ctx context.Context, keys ...string) (erased int64, err error) {
	if slices.Contains(keys, "") {
		return 0, wrapError("erase jobs", errkind.Invalidf("key", "is empty, so nothing was erased"))
	}
	for some := range slices.Chunk(keys, jobtable.ListSize) {
		n, err := t.Erase(ctx, rheo.Filter{Keys: some})
		erased += n
		if err != nil {
			return erased, err
		}
	}
	return erased, nil
}
