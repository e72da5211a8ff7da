package jobtable

import (
	"cmp"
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

// Removal is a cursor that goes round the finished jobs of one status, in the order in which they finished.
type Removal struct {
	status string
	from   int64 // an UpdatedAt
}

// NewRemovals returns a cursor for each status.
func NewRemovals(statuses ...string) (removals []*Removal) {
	for _, status := range statuses {
		removals = append(removals, &Removal{status: status, from: math.MinInt64})
	}
	return removals
}

// IsUnderWay reports whether the cursor is in the middle of a round.
func (r *Removal) IsUnderWay() bool { return r.from != math.MinInt64 }

// Choose returns those of the rows that may be removed.
type Choose func(ctx context.Context, rows []*Row) ([]*Row, error)

// RemovePage deletes the next of a stream's jobs that had finished by the given time, unless their events have yet to be
// skipped, they hold the key of a period that has yet to end, or choose leaves them out. It returns the cursors that haven't
// reached the end of their round.
func (t *Table) RemovePage(
	ctx context.Context, streamID string, before time.Time, removals []*Removal, choose Choose,
) (removed int64, unfinished []*Removal, err error) {
	queries := make([]Statement, len(removals))
	for i, r := range removals {
		queries[i] = t.newStatement("list_old", streamID, r.status, r.from, before.UnixMicro(), ListSize)
	}
	rows, err := t.queryRows(ctx, t.pool, State, t.unite(queries))
	if err != nil {
		return 0, nil, err
	}
	for _, r := range removals {
		page := selectPage(rows, streamID, r.status)
		r.from = math.MinInt64
		if len(page) == 0 {
			continue
		}
		changed, err := t.removeChosen(ctx, slices.Clone(page), before, choose)
		removed += changed
		if err != nil {
			return removed, nil, err
		}
		if len(page) < ListSize {
			continue
		}
		unfinished = append(unfinished, r)
		r.from = slices.MaxFunc(page, func(a, b *Row) int { return cmp.Compare(a.UpdatedAt, b.UpdatedAt) }).UpdatedAt
		if changed == 0 { // or a page of rows with the same time would come back forever
			r.from++
		}
	}
	return removed, unfinished, nil
}

func (t *Table) removeChosen(ctx context.Context, rows []*Row, before time.Time, choose Choose) (removed int64, err error) {
	rows, err = choose(ctx, slices.DeleteFunc(rows, (*Row).holdsOpenPeriod))
	if err != nil {
		return 0, err
	}
	if err := t.removeKeys(ctx, listKeys(rows)); err != nil { // first, so that no key names a missing job
		return 0, err
	}
	removed, err = t.execList(ctx, "remove_old", listIDs(rows), before.UnixMicro())
	if err != nil {
		return removed, err
	}
	holders := slices.DeleteFunc(rows, func(r *Row) bool { return r.UniqueKey == "" })
	return removed, t.removeKeys(ctx, listKeys(holders)) // a period's key is free only once its job is gone
}

// RemoveOld calls RemovePage for one whole round.
func (t *Table) RemoveOld(ctx context.Context, streamID string, before time.Time, choose Choose) (total int64, err error) {
	for removals := NewRemovals(FinishedStatuses...); len(removals) > 0 && err == nil; {
		var removed int64
		removed, removals, err = t.RemovePage(ctx, streamID, before, removals, choose)
		total += removed
	}
	return total, err
}

func listKeys(rows []*Row) (keys []string) {
	for _, r := range rows {
		if r.IsUnique && !r.IsErased {
			keys = append(keys, r.wantedKey())
		}
	}
	return keys
}

// Erase clears the data of rows that the caller has read, and returns how many of them had any. The rows stay, because a
// handler that is about to start would write the data back into a new one.
func (t *Table) Erase(ctx context.Context, rows []*Row) (erased int, err error) {
	keys := listKeys(rows)
	erased, err = EditAll(ctx, rows, (*Row).Erase)
	if err != nil {
		return erased, err
	}
	return erased, t.removeKeys(ctx, keys)
}

// Clear removes the data of all of a stream's jobs. The rows that keep an event from running are only erased.
func (t *Table) Clear(ctx context.Context, stream *Stream) error {
	all := func(_ context.Context, rows []*Row) ([]*Row, error) { return rows, nil }
	if _, err := t.RemoveOld(ctx, stream.ID, time.UnixMicro(math.MaxInt64), all); err != nil {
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
	return t.removeFreeKeys(ctx)
}

func listIDs(rows []*Row) []string {
	ids := make([]string, len(rows))
	for i, r := range rows {
		ids[i] = r.ID
	}
	return ids
}
