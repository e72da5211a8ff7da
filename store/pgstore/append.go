package pgstore

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Append implements [rheo.Store]. Calls that arrive together share a transaction.
func (p *pgStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	columns, err := newEventColumns(events)
	if err != nil {
		return nil, 0, err
	}
	call := &appendCall{columns: columns, expected: r.Expected}
	err = p.withStream(ctx, r.Stream, func(s *stream) (err error) {
		if err := p.pool.checkEncoding(events...); err != nil {
			return err
		}
		switch {
		case storekit.CheckPartitions(r.Partitions, s.partitions) != nil:
			err = p.dropStream(s)
		case len(events) == 0:
		case len(r.Expected) > 0:
			err = p.appendCalls(ctx, s, []*appendCall{call})
		default:
			_, err = s.combinerFor(columns).Do(ctx, call, storekit.Size{Events: len(events), Bytes: columns.bytes})
		}
		return err
	})
	if err != nil || len(events) == 0 {
		return nil, 0, err
	}
	p.notifyWatchers(r.Stream)
	stored, duplicates = call.storedEvents(events)
	return stored, duplicates, nil
}

func (p *pgStore) newCombiner(s *stream) *storekit.Combiner[*appendCall] {
	return &storekit.Combiner[*appendCall]{
		Life: &p.life,
		Run:  func(ctx context.Context, calls []*appendCall) error { return p.appendCalls(ctx, s, calls) },
	}
}

// combinerFor returns the combiner for these events. Large appends to different partitions run at the same time.
func (s *stream) combinerFor(columns *eventColumns) *storekit.Combiner[*appendCall] {
	const large = 32
	if columns.len() >= large {
		if partition, ok := columns.singlePartition(); ok {
			return s.largeAppends[partition]
		}
	}
	return s.appends
}

// appendCall is one call of Append.
type appendCall struct {
	columns  *eventColumns
	expected map[int]int64
	events   []*newEvent // by row; events with the same ID share one
}

// newEvent is an event that is being appended.
type newEvent struct {
	call     *appendCall
	row      int // in the columns of the call
	sequence int64
	existing *rheo.Event // the event that the partition has with this ID, if it has one
}

// eventKey is unique in a stream.
type eventKey struct {
	partition int32
	id        string
}

func (e *newEvent) uniqueKey() eventKey {
	return eventKey{e.call.columns.partition[e.row], e.call.columns.id[e.row]}
}

// toEvent returns the event without its stream and sequence.
func (e *newEvent) toEvent() rheo.Event { return e.call.columns.eventAt(e.row) }

// checkDuplicate returns [rheo.ErrConflict] if an event with the same ID has another content.
func (e *newEvent) checkDuplicate(first rheo.Event) error {
	given := e.toEvent()
	return storekit.CheckDuplicate(&first, &given)
}

// storedEvents returns the events of the call as stored.
func (c *appendCall) storedEvents(events []rheo.Event) (stored []rheo.Event, duplicates int) {
	stored = make([]rheo.Event, len(events))
	for i, e := range c.events {
		switch {
		case e.existing != nil:
			stored[i] = storekit.CloneEvent(e.existing)
			duplicates++
		case e.call != c || e.row != i:
			stored[i] = e.toEvent()
			stored[i].Stream, stored[i].Sequence = events[i].Stream, e.sequence
			duplicates++
		default:
			stored[i] = events[i]
			stored[i].Sequence = e.sequence
		}
	}
	return stored, duplicates
}

// collectEvents sets the events of all calls, and returns them without repeated IDs. If an ID is repeated with another content, it
// returns [rheo.ErrConflict]. Then each call runs alone, and only the second one gets a conflict.
func collectEvents(calls []*appendCall) ([]*newEvent, error) {
	n := 0
	for _, c := range calls {
		n += c.columns.len()
	}
	unique, byKey, all := make([]*newEvent, 0, n), make(map[eventKey]*newEvent, n), make([]newEvent, n)
	for _, c := range calls {
		c.events = make([]*newEvent, c.columns.len())
		for row := range c.events {
			e := &all[len(unique)]
			*e = newEvent{call: c, row: row}
			if first, exists := byKey[e.uniqueKey()]; exists {
				if err := e.checkDuplicate(first.toEvent()); err != nil {
					return nil, err
				}
				e = first
			} else {
				byKey[e.uniqueKey()] = e
				unique = append(unique, e)
			}
			c.events[row] = e
		}
	}
	return unique, nil
}

// appendCalls appends the events of all calls in one transaction. Only a call that runs alone can expect sequences.
func (p *pgStore) appendCalls(ctx context.Context, s *stream, calls []*appendCall) error {
	events, err := collectEvents(calls)
	if err != nil {
		return err
	}
	if err := p.writeEvents(ctx, s, events, calls[0].expected, true); !errors.Is(err, errPending) {
		return err
	}
	if err := s.mover.MoveAll(ctx); err != nil {
		return err
	}
	return p.writeEvents(ctx, s, events, calls[0].expected, false) // events that are pending now were committed after the calls began
}

var errPending = errors.New("the events of committed transactions must come first")

// writeEvents adds the events to the log. If yields is true and the stream may have pending events, it returns errPending instead.
func (p *pgStore) writeEvents(ctx context.Context, s *stream, events []*newEvent, expected map[int]int64, yields bool) error {
	w := newLogWrite(events, expected)
	if len(expected) > 0 && len(w.partitions) > 1 || s.checkDuplicatesFirst.Add(-1) >= 0 {
		return p.appendAfterCheck(ctx, s, events, expected, yields, nil)
	}
	err := p.pool.quickTrip(ctx, writing, func(batch *pgx.Batch) { p.queueWrite(batch, s, w, yields) })
	switch {
	case hasCode(err, codeUnique): // the index of IDs has another name in a table that was rebuilt or partitioned
		const checks = 32 // a program that repeats one append often repeats the next ones, too
		s.checkDuplicatesFirst.Store(checks)
	case err != nil:
		return err
	case len(w.before) == len(w.partitions):
		w.setSequences(s)
		return nil
	case yields && len(expected) == 0:
		return errPending
	}
	return p.appendAfterCheck(ctx, s, events, expected, yields, nil)
}

// appendAfterCheck appends in two round trips. The first one locks the partitions and finds out which events they have. If there is a
// source, it appends only the events that it can take from there.
func (p *pgStore) appendAfterCheck(
	ctx context.Context, s *stream, events []*newEvent, expected map[int]int64, yields bool, source *scheduledSource,
) error {
	partitions := newLogWrite(events, nil).partitions
	inPartitions, ids := make([]int32, len(events)), make([]string, len(events))
	for i, e := range events {
		inPartitions[i], ids[i] = e.call.columns.partition[e.row], e.call.columns.id[e.row]
	}
	last := make(map[int32]int64)
	var existing []rheo.Event
	var w *logWrite
	var exists, isPending bool
	err := p.pool.runTransaction(ctx, func(batch *pgx.Batch) {
		existing = nil
		batch.Queue(p.sql("stream_check"), s.id, s.name).QueryRow(scanRow(&exists, nil, &isPending))
		batch.Queue(p.sql("append_lock"), s.id, partitions).Query(readNumbers(last))
		batch.Queue("SET LOCAL enable_sort = off")
		if source != nil {
			source.queueLock(batch, s)
		}
		if source == nil || source.checksIDs {
			batch.Queue(p.sql("append_duplicates"), s.id, inPartitions, ids).Query(readEvents(s.name, &existing))
		}
	}, func(batch *pgx.Batch, _ sender) error {
		if !exists || len(last) < len(partitions) {
			return p.dropStream(s)
		}
		if yields && isPending {
			return errPending
		}
		added := events
		if source != nil {
			added = source.take(batch, s, events)
		}
		added, err := withoutExisting(added, existing)
		if err != nil {
			return err
		}
		w = newLogWrite(added, nil)
		for _, partition := range w.partitions {
			if want, ok := expected[int(partition)]; ok && want != last[partition] {
				return storekit.UnexpectedLast(int(partition), want, last[partition])
			}
		}
		if len(w.events) > 0 {
			p.queueWrite(batch, s, w, false)
		}
		return nil
	})
	if err == nil {
		w.setSequences(s)
	}
	return err
}

// withoutExisting sets the field existing of all events, and returns the new events. If an existing event has another content, it
// returns [rheo.ErrConflict].
func withoutExisting(events []*newEvent, existing []rheo.Event) (added []*newEvent, err error) {
	byKey := make(map[eventKey]*rheo.Event, len(existing))
	for i := range existing {
		byKey[eventKey{int32(existing[i].Partition), existing[i].ID}] = &existing[i]
	}
	for _, e := range events {
		if e.existing = byKey[e.uniqueKey()]; e.existing == nil {
			added = append(added, e)
		} else if err := e.checkDuplicate(*e.existing); err != nil {
			return nil, err
		}
	}
	return added, nil
}

// logWrite is a statement that adds events to the log.
type logWrite struct {
	events     []*newEvent
	columns    *eventColumns
	numbers    []int64         // of each event among those of its partition, from 1
	partitions []int32         // ascending
	counts     []int64         // the number of events for each of the partitions
	expected   []int64         // the sequence that the last event of each of the partitions must have, or -1
	before     map[int32]int64 // the result: the last sequence of each partition before the write
}

func newLogWrite(events []*newEvent, expected map[int]int64) *logWrite {
	w := &logWrite{events: events, numbers: make([]int64, len(events)), before: make(map[int32]int64)}
	if n := len(events); n > 0 && events[0].call.columns.len() == n && events[n-1].call == events[0].call {
		w.columns = events[0].call.columns // one call, with all of its events
	} else {
		w.columns = emptyColumns(n)
		for _, e := range events {
			w.columns.copyRow(e.call.columns, e.row)
		}
	}
	counts := make(map[int32]int64)
	for i, partition := range w.columns.partition {
		counts[partition]++
		w.numbers[i] = counts[partition]
		if counts[partition] == 1 {
			w.partitions = append(w.partitions, partition)
		}
	}
	slices.Sort(w.partitions)
	for _, partition := range w.partitions {
		want, ok := expected[int(partition)]
		if !ok {
			want = -1
		}
		w.counts, w.expected = append(w.counts, counts[partition]), append(w.expected, want)
	}
	return w
}

// queueWrite queues the statement. It locks several partitions in ascending order first, as all writers do, so that no two of
// them wait for each other.
func (p *pgStore) queueWrite(batch *pgx.Batch, s *stream, w *logWrite, yields bool) {
	if c := w.columns; c.len() == 1 && yields && w.expected[0] < 0 {
		batch.Queue("SELECT set_config('enable_seqscan', 'off', true)")
		batch.Queue(p.sql("append_one"), s.id, c.partition[0], c.ts[0], c.id[0], c.key[0], c.kind[0], c.metadata[0], c.payload[0]).
			Query(readNumbers(w.before))
		return
	}
	if len(w.partitions) == 1 {
		arguments := append([]any{s.id, w.partitions[0], w.counts[0], w.expected[0]}, w.columns.partitionArguments()...)
		batch.Queue(p.sql("append_partition"), append(arguments, yields)...).Query(readNumbers(w.before))
		return
	}
	batch.Queue(p.sql("append_lock"), s.id, w.partitions)
	arguments := append([]any{s.id, w.partitions, w.counts, w.expected}, w.columns.columnArguments()...)
	batch.Queue(p.sql("append"), append(arguments, w.numbers, yields)...).Query(readNumbers(w.before))
}

// setSequences gives the events their sequences after the write.
func (w *logWrite) setSequences(s *stream) {
	for i, partition := range w.partitions {
		s.appended[partition].Store(w.before[partition] + w.counts[i])
	}
	for i, e := range w.events {
		e.sequence = w.before[w.columns.partition[i]] + w.numbers[i]
	}
}

// readNumbers returns a function that reads rows of a partition and a number.
func readNumbers(into map[int32]int64) func(pgx.Rows) error {
	clear(into)
	return func(rows pgx.Rows) error {
		var partition int32
		var number int64
		_, err := pgx.ForEachRow(rows, []any{&partition, &number}, func() error {
			into[partition] = number
			return nil
		})
		return err
	}
}
