package sqlitestore

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// SQLite has one writer at a time, so an append needs no lock of its own: it takes each partition's next sequence
// numbers and inserts its rows. Duplicates are rare, so it doesn't check for them first, and SQLite simply ignores a
// row whose ID exists. That leaves a gap, however. If only 9 of 10 rows went in, the append deletes those 9, finds the
// duplicate and inserts the others again.

// Append implements [rheo.Store].
func (s *sqliteStore) Append(
	ctx context.Context, r store.AppendRequest, events []rheo.Event,
) (stored []rheo.Event, duplicates int, err error) {
	st, err := s.stream(ctx, r.Stream)
	if err != nil {
		return nil, 0, err
	}
	if err := storeparts.CheckPartitions(r.Partitions, st.config.Partitions); err != nil {
		st.outdated.Store(true)
		return nil, 0, err
	}
	rows, err := newRows(events)
	if err != nil {
		return nil, 0, err
	}
	a := newAppendCall(st, events, rows, r)
	err = s.write(ctx, func(ctx context.Context, tx *transaction) error {
		if err := a.run(ctx, tx); err != nil {
			return err
		}
		tx.afterCommit = append(tx.afterCommit, func() { s.watcher.wakeConsumers(st.name, a.added) })
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	stored, duplicates = a.storedEvents()
	return stored, duplicates, nil
}

// appendCall is an append in progress. It must be able to run again after a rollback.
type appendCall struct {
	stream     *stream
	events     []rheo.Event
	rows       []eventRow // one per event
	request    store.AppendRequest
	partitions []partitionRows

	sequences []int64             // the sequence assigned to each row
	existing  map[int]*rheo.Event // row index → the stored event with the same ID
	repeats   map[int]int         // row index → an earlier row of this call with the same ID
	added     int64
}

// partitionRows lists one partition's rows, as indexes into appendCall.rows.
type partitionRows struct {
	number int
	rows   []int
	added  []int // the rows that are not duplicates
	ends   *partition
}

func newAppendCall(s *stream, events []rheo.Event, rows []eventRow, r store.AppendRequest) *appendCall {
	a := &appendCall{stream: s, events: events, rows: rows, request: r}
	indexes := make(map[int]int, 1)
	for i := range rows {
		p, exists := indexes[rows[i].partition]
		if !exists {
			p = len(a.partitions)
			indexes[rows[i].partition] = p
			a.partitions = append(a.partitions, partitionRows{number: rows[i].partition, rows: make([]int, 0, len(rows)-i)})
		}
		a.partitions[p].rows = append(a.partitions[p].rows, i)
	}
	return a
}

func (a *appendCall) run(ctx context.Context, tx *transaction) error {
	a.sequences = make([]int64, len(a.rows))
	a.existing = nil
	a.repeats = nil
	a.added = 0
	for i := range a.partitions {
		p := &a.partitions[i]
		if err := a.checkPartition(ctx, tx, p); err != nil {
			return err
		}
		p.added = p.rows
	}
	before := tx.changes
	inserted, err := a.insertAdded(ctx, tx)
	if err != nil {
		return err
	}
	if inserted < int64(len(a.rows)) {
		if err := a.deleteInserted(ctx, tx); err != nil {
			return err
		}
		// The inserts have been undone, so a conflict below needn't roll back the other calls in the transaction.
		tx.changes = before
		if err := a.findDuplicates(ctx, tx); err != nil {
			return err
		}
		if _, err := a.insertAdded(ctx, tx); err != nil {
			return err
		}
	}
	for i := range a.partitions {
		p := &a.partitions[i]
		if n := int64(len(p.added)); n > 0 {
			p.ends.last += n
			p.ends.changed = true
			a.added += n
		}
	}
	return nil
}

// checkPartition fails if the partition is full or doesn't end at the expected sequence. A mismatch is tolerated if no
// later event has the request's OnlyKey as its key, or if all of the rows are duplicates.
func (a *appendCall) checkPartition(ctx context.Context, tx *transaction, p *partitionRows) (err error) {
	if p.ends, err = tx.loadPartition(ctx, a.stream, p.number); err != nil {
		return err
	}
	if p.ends.last+int64(len(p.rows)) > maxSequence {
		return fmt.Errorf("%w: partition %d would have more than %d events", rheo.ErrRefused, p.number, int64(maxSequence))
	}
	want, expected := a.request.Expected[p.number]
	if !expected || want == p.ends.last {
		return nil
	}
	if key := a.request.OnlyKey; key != "" && want < p.ends.last {
		after := a.stream.placeOf(p.number, want)
		last := a.stream.placeOf(p.number, p.ends.last)
		hasKey, err := tx.queryRow(ctx, "find-key", []any{new(int64)}, after, last, key)
		if err != nil || !hasKey {
			return err
		}
	}
	for _, i := range p.rows {
		place, err := a.findID(ctx, tx, i)
		if err != nil {
			return err
		}
		if place == 0 {
			return storeparts.UnexpectedLast(p.number, want, p.ends.last)
		}
	}
	return nil
}

// findID returns the primary key of the stored event with the row's ID, or 0 if the partition has no such event.
func (a *appendCall) findID(ctx context.Context, tx *transaction, row int) (place int64, err error) {
	_, err = tx.queryRow(ctx, "place-of-id", []any{&place}, a.rows[row].id, a.stream.logOf(a.rows[row].partition))
	return place, err
}

// insertAdded numbers and inserts each partition's added rows, and returns how many SQLite accepted.
func (a *appendCall) insertAdded(ctx context.Context, tx *transaction) (inserted int64, err error) {
	rows := make([]int, 0, len(a.rows))
	for _, p := range a.partitions {
		for n, i := range p.added {
			a.sequences[i] = p.ends.last + 1 + int64(n)
		}
		rows = append(rows, p.added...)
	}
	return a.insertRows(ctx, tx, rows)
}

func (a *appendCall) insertRows(ctx context.Context, tx *transaction, rows []int) (inserted int64, err error) {
	const columns = 9
	names := batchNames
	if a.stream.config.IndexKeys {
		names = indexedBatchNames
	}
	args := make([]any, 0, columns*min(len(rows), batchSizes[0]))
	for from, to := range splitIntoBatches(len(rows), a.rows) {
		args = args[:0]
		for _, i := range rows[from:to] {
			r := &a.rows[i]
			args = append(args, a.stream.placeOf(r.partition, a.sequences[i]), a.stream.id, a.stream.logOf(r.partition),
				r.id, r.timestamp, r.key, r.class, r.metadata, string(r.payload))
		}
		n, err := tx.write(ctx, names[to-from], args...)
		if err != nil {
			return inserted, err
		}
		inserted += n
	}
	return inserted, nil
}

// splitIntoBatches yields the bounds of the statements that insert count of the rows. Each has one of the batchSizes.
func splitIntoBatches(count int, rows []eventRow) iter.Seq2[int, int] {
	const largePayload = 64 << 10
	return func(yield func(from, to int) bool) {
		sizes := batchSizes
		if slices.ContainsFunc(rows, func(r eventRow) bool { return len(r.payload) > largePayload }) {
			sizes = []int{1} // limit memory, since the driver and SQLite each copy a statement's values
		}
		from := 0
		for _, size := range sizes {
			for ; count-from >= size; from += size {
				if !yield(from, from+size) {
					return
				}
			}
		}
	}
}

func (a *appendCall) deleteInserted(ctx context.Context, tx *transaction) error {
	for _, p := range a.partitions {
		_, err := tx.write(ctx, "delete-events", a.stream.placeOf(p.number, p.ends.last), a.stream.placeOf(p.number, maxSequence))
		if err != nil {
			return err
		}
	}
	return nil
}

// findDuplicates removes the duplicates from the added rows, and records them in existing and repeats. It returns
// [rheo.ErrConflict] if a stored event has the same ID but different content.
func (a *appendCall) findDuplicates(ctx context.Context, tx *transaction) error {
	a.existing = make(map[int]*rheo.Event)
	a.repeats = make(map[int]int)
	for i := range a.partitions {
		p := &a.partitions[i]
		p.added = nil
		first := make(map[string]int, len(p.rows))
		for _, row := range p.rows {
			id := a.rows[row].id
			if earlier, repeated := first[id]; repeated {
				a.repeats[row] = earlier
				continue
			}
			first[id] = row
			existing, err := a.findExisting(ctx, tx, row)
			if err != nil {
				return err
			}
			if existing == nil {
				p.added = append(p.added, row)
				continue
			}
			if err := storekit.CheckDuplicate(existing, &a.events[row]); err != nil {
				return err
			}
			a.existing[row] = existing
		}
	}
	return nil
}

// findExisting returns the stored event with the row's ID, or nil.
func (a *appendCall) findExisting(ctx context.Context, tx *transaction, row int) (*rheo.Event, error) {
	place, err := a.findID(ctx, tx, row)
	if err != nil || place == 0 {
		return nil, err
	}
	reader := newEventReader(a.stream)
	found, err := tx.queryRow(ctx, "event", reader.dest, place)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("%w: the index of IDs has an event that does not exist; check the database with PRAGMA integrity_check",
			rheo.ErrRefused)
	}
	event, err := reader.decode()
	return &event, err
}

func (a *appendCall) storedEvents() (stored []rheo.Event, duplicates int) {
	stored = make([]rheo.Event, len(a.events))
	for i := range a.events {
		if first, repeated := a.repeats[i]; repeated {
			stored[i] = storequery.CloneEvent(&stored[first])
			duplicates++
			continue
		}
		if existing := a.existing[i]; existing != nil {
			stored[i] = *existing
			duplicates++
			continue
		}
		stored[i] = a.events[i]
		stored[i].Sequence = a.sequences[i]
	}
	return stored, duplicates
}
