package jobtable

import (
	"context"
	"iter"
	"slices"
	"time"
)

// These functions change many rows that the caller has read. The rows may belong to several tables, and those that are
// changed get their new values.

// Edit changes a copy of a row, and reports whether it did.
type Edit func(*Row) bool

// TryEdits returns the rows that it has missed because they have changed or are locked. The edit must not take a unique key.
func TryEdits(ctx context.Context, rows []*Row, edit Edit) (edited, missed []*Row, err error) {
	var writes []*Write
	for _, old := range rows {
		row := *old
		if edit(&row) {
			writes = append(writes, newWrite(old, &row))
		}
	}
	for some := range splitWrites(writes) {
		if err := WriteAll(ctx, some[0].row.Table.pool, some); err != nil {
			return edited, missed, err
		}
		for _, w := range some {
			if w.isApplied {
				*w.old = *w.row
				edited = append(edited, w.old)
			} else {
				missed = append(missed, w.old)
			}
		}
	}
	return edited, missed, nil
}

// splitWrites yields chunks that fit into a statement on every server.
func splitWrites(writes []*Write) iter.Seq[[]*Write] {
	const maxBytes = 1 << 20
	return func(yield func([]*Write) bool) {
		for len(writes) > 0 {
			n := 1
			for bytes := writes[0].Bytes(); n < min(len(writes), ListSize) && bytes+writes[n].Bytes() <= maxBytes; n++ {
				bytes += writes[n].Bytes()
			}
			if !yield(writes[:n]) {
				return
			}
			writes = writes[n:]
		}
	}
}

// EditAll is like TryEdits, but edits the rows that it has missed as they are now. It returns the number edited.
func EditAll(ctx context.Context, rows []*Row, edit Edit) (count int, err error) {
	edited, missed, err := TryEdits(ctx, rows, edit)
	count = len(edited)
	for i := 0; i < len(missed) && err == nil; i++ {
		r := missed[i]
		var isEdited bool
		_, isEdited, err = r.Table.EditLocked(ctx, r.StreamID, r.ID, edit)
		if isEdited {
			count++
		}
	}
	return count, err
}

// RequeueAll applies an edit that makes finished jobs wait again. It leaves a job that has changed since it was read, and
// a unique one whose twin has its key, and returns the number of the latter as well.
func RequeueAll(ctx context.Context, rows []*Row, edit Edit) (edited []*Row, twins int, err error) {
	ordinary := slices.DeleteFunc(slices.Clone(rows), func(r *Row) bool { return r.IsUnique })
	edited, _, err = TryEdits(ctx, ordinary, edit)
	for i := 0; i < len(rows) && err == nil; i++ {
		old := rows[i]
		row := *old
		if !old.IsUnique || !edit(&row) {
			continue
		}
		var isSwapped bool
		var twin string
		isSwapped, twin, err = old.Table.Swap(ctx, old, &row)
		if isSwapped {
			*old = row
			edited = append(edited, old)
		}
		if twin != "" {
			twins++
		}
	}
	return edited, twins, err
}

// ConcludeAll calls [Row.Conclude] with each row's fate, and returns the number of jobs that were out of date.
func ConcludeAll(ctx context.Context, rows []*Row, fates []Fate) (int, error) {
	byID := make(map[string]*Fate, len(rows))
	for i, r := range rows {
		byID[r.ID] = &fates[i]
	}
	edited, missed, err := TryEdits(ctx, rows, func(r *Row) bool { return r.Conclude(byID[r.ID]) })
	for _, r := range edited {
		if err == nil && r.lacksPeriodKey() {
			_, _, err = r.Table.EditLocked(ctx, r.StreamID, r.ID, (*Row).regainKey)
		}
	}
	return len(edited) + len(missed), err
}

// FitProgress returns what a row keeps of a progress report.
func FitProgress(text string) string {
	const maxBytes = 1 << 10
	return cleanText(text[:min(len(text), maxBytes)])
}

// SaveProgress writes the Progress of running jobs, and returns the rows that it has missed because they have changed or
// are locked. The rows keep their revisions, so that their runs can still save without reading them.
func SaveProgress(ctx context.Context, rows []*Row) (missed []*Row, err error) {
	writes := make([]*Write, len(rows))
	for i, r := range rows {
		r.UpdatedAt = time.Now().UnixMicro()
		writes[i] = &Write{old: r, row: r}
	}
	return writeInParts(ctx, writes)
}

// writeInParts returns the new values of the writes that didn't apply.
func writeInParts(ctx context.Context, writes []*Write) (missed []*Row, err error) {
	for some := range splitWrites(writes) {
		if err := WriteAll(ctx, some[0].row.Table.pool, some); err != nil {
			return nil, err
		}
		for _, w := range some {
			if !w.isApplied {
				missed = append(missed, w.row)
			}
		}
	}
	return missed, nil
}
