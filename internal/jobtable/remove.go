package jobtable

import (
	"context"
	"math"
	"slices"
	"time"
)

// execList runs a statement for a list of any length, and returns the number of changed rows.
func (t *Table) execList(ctx context.Context, name string, list []string, args ...any) (total int64, err error) {
	for some := range slices.Chunk(list, ListSize) {
		var changed int64
		err := t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) (err error) {
			changed, err = t.exec(ctx, tx, name, appendList(args, some)...)
			return err
		})
		if err != nil {
			return total, err
		}
		total += changed
	}
	return total, nil
}

// RemoveOld deletes a stream's jobs that had finished by the given time, unless their events have yet to be skipped.
// Call RemoveFreeKeys first, so that no key names a missing job.
func (t *Table) RemoveOld(ctx context.Context, streamID string, before time.Time) (removed int64, err error) {
	for _, status := range FinishedStatuses {
		for hasMore := true; hasMore; {
			ids, err := readValues[string](ctx, t, t.pool, "list_old", streamID, status, before.UnixMicro(), ListSize)
			if err != nil {
				return removed, err
			}
			changed, err := t.execList(ctx, "remove_old", ids, before.UnixMicro())
			removed += changed
			if err != nil {
				return removed, err
			}
			hasMore = len(ids) == ListSize
		}
	}
	return removed, nil
}

// Erase clears the data of rows that the caller has read, and returns how many of them had any. The rows stay, because a
// handler that is about to start would write the data back into a new one.
func (t *Table) Erase(ctx context.Context, rows []*Row) (erased int, err error) {
	var keys []string
	for _, r := range rows {
		if r.IsUnique && !r.IsErased {
			keys = append(keys, r.wantedKey())
		}
	}
	erased, err = EditAll(ctx, rows, (*Row).Erase)
	if err != nil {
		return erased, err
	}
	return erased, t.removeKeys(ctx, keys)
}

// Clear removes the data of all of a stream's jobs. The rows that keep an event from running are only erased.
func (t *Table) Clear(ctx context.Context, stream *Stream) error {
	if _, err := t.RemoveOld(ctx, stream.ID, time.UnixMicro(math.MaxInt64)); err != nil {
		return err
	}
	search := Search{Sources: []Source{{t, stream}}}
	for rows, err := range search.Pages(ctx) {
		if err == nil {
			_, err = t.Erase(ctx, rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// RemoveAll deletes the rows of a stream that has been deleted.
func (t *Table) RemoveAll(ctx context.Context, stream *Stream) error {
	search := Search{Sources: []Source{{t, stream}}}
	for rows, err := range search.Pages(ctx) {
		if err == nil {
			_, err = t.execList(ctx, "remove", listIDs(rows))
		}
		if err != nil {
			return err
		}
	}
	return t.RemoveFreeKeys(ctx)
}

func listIDs(rows []*Row) []string {
	ids := make([]string, len(rows))
	for i, r := range rows {
		ids[i] = r.ID
	}
	return ids
}
