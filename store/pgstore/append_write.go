package pgstore

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Append writes the log with one of four statements, because the simpler ones are much cheaper for the server:
//
//	append_one        one event
//	append_partition  several events in one partition
//	append            several partitions
//	append_checked    a conditional append, or one that was sent in pieces
//
// Each returns the partition's last sequence before the write. If that is 500, three appended events become 501 to 503.
// append_scheduled.sql and the function move_events also write the log, and must number events the same way.

// The driver needs several times a statement's size in memory, so an append larger than maxStatementBytes is sent in
// pieces of about pieceBytes.
const (
	maxStatementBytes = 8 << 20
	pieceBytes        = 1 << 20
)

type logWrite struct {
	request    store.AppendRequest
	events     []*newEvent
	columns    *eventColumns
	numbers    []int64 // each event's position among the new events of its partition, from 1
	partitions []int32 // ascending
	counts     []int64 // events per partition, parallel to partitions
	serials    []int64 // each event's ID in the pending table; set only by stageEvents

	// Results, by partition.
	before map[int32]int64 // the last sequence before the write; empty if the write was refused
	locked map[int32]int64 // like before, but filled even if the write was refused; set only by queueCheckedWrite
}

func newLogWrite(events []*newEvent, r store.AppendRequest) *logWrite {
	w := &logWrite{request: r, events: events, numbers: make([]int64, len(events)), before: make(map[int32]int64)}
	if n := len(events); n > 0 && events[0].call.columns.len() == n && events[n-1].call == events[0].call {
		w.columns = events[0].call.columns // these are exactly the events of one call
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
		w.counts = append(w.counts, counts[partition])
	}
	return w
}

// stageEvents uploads the events in pieces to the pending table, which needs no lock. The same transaction moves them
// on to the log, so no other transaction ever sees them there.
func (p *pgStore) stageEvents(ctx context.Context, send sender, s *stream, w *logWrite) error {
	for row := 0; row < w.columns.len(); {
		piece := emptyColumns(0)
		for ; row < w.columns.len() && piece.bytes < pieceBytes; row++ {
			piece.copyRow(w.columns, row)
		}
		err := send(ctx, func(batch *pgx.Batch) {
			batch.Queue(p.sql("append_stage"), append([]any{s.id}, piece.columnArguments()...)...).Query(func(rows pgx.Rows) (err error) {
				w.serials, err = pgx.AppendRows(w.serials, rows, pgx.RowTo[int64])
				return err
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// queueWrite queues the cheapest statement that can perform the write. Like all writers, it locks partitions in
// ascending order to avoid deadlocks.
func (p *pgStore) queueWrite(batch *pgx.Batch, s *stream, w *logWrite, yields bool) {
	c := w.columns
	switch {
	case len(w.request.Expected) > 0 || w.serials != nil:
		p.queueCheckedWrite(batch, s, w, yields)
	case c.len() == 1 && yields:
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("append_one"), s.id, c.partition[0], c.ts[0], c.id[0], c.key[0], c.kind[0], c.metadata[0], string(c.payload[0])).
			Query(readNumbers(w.before))
	case len(w.partitions) == 1:
		arguments := append([]any{s.id, w.partitions[0], w.counts[0], yields}, c.partitionArguments()...)
		batch.Queue(p.sql("append_partition"), arguments...).Query(readNumbers(w.before))
	default:
		arguments := append([]any{s.id, w.partitions, w.counts, yields}, c.columnArguments()...)
		batch.Queue(p.sql("append"), append(arguments, w.numbers)...).Query(readNumbers(w.before))
	}
}

// queueCheckedWrite queues an append that has expected sequences or was uploaded in pieces. The lock is taken by a
// separate statement, so that the write's snapshot includes the events of all earlier writers.
func (p *pgStore) queueCheckedWrite(batch *pgx.Batch, s *stream, w *logWrite, yields bool) {
	expected := make([]int64, len(w.partitions))
	for i, partition := range w.partitions {
		want, isExpected := w.request.Expected[int(partition)]
		if !isExpected {
			want = -1
		}
		expected[i] = want
	}
	sent := w.columns
	if w.serials != nil {
		sent = emptyColumns(0)
	}
	arguments := append([]any{s.id, w.partitions, w.counts, yields}, sent.columnArguments()...)
	arguments = append(arguments, w.numbers, w.serials, expected, w.request.OnlyKey)
	w.locked = make(map[int32]int64)
	batch.Queue(p.sql("follow_indexes"))
	batch.Queue(p.sql("generic_plans"))
	batch.Queue(p.sql("append_lock"), s.id, w.partitions).Query(readNumbers(w.locked))
	batch.Queue(p.sql("append_checked"), arguments...).Query(readNumbers(w.before))
	if w.serials != nil {
		batch.Queue(p.sql("append_unstage"), s.id, w.serials)
	}
}

func (w *logWrite) isStored() bool { return len(w.before) == len(w.partitions) }

// explainRefusal returns the error for a conditional append that stored nothing.
func (w *logWrite) explainRefusal() error {
	for _, partition := range w.partitions {
		want, isExpected := w.request.Expected[int(partition)]
		if isExpected && want != w.locked[partition] {
			return storeparts.UnexpectedLast(int(partition), want, w.locked[partition])
		}
	}
	return storeparts.ErrNoStream
}

// setSequences numbers the events after a successful write.
func (w *logWrite) setSequences() {
	for i, e := range w.events {
		e.sequence = w.before[w.columns.partition[i]] + w.numbers[i]
	}
}
