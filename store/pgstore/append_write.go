package pgstore

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file chooses and sends the statement with which Append writes the log. A simpler one is much cheaper for the
// server, so there are four:
//
//	append_one        one event
//	append_partition  several events of one partition
//	append            several partitions
//	append_checked    an append with a condition, or one that was sent in pieces
//
// Each returns the last sequence of the partition before the write. If that is 500, the three events of the call are
// 501 to 503. append_scheduled.sql and the function move_events also write the log, and must number in the same way.

// The driver needs several times the size of a statement. So an append above maxStatementBytes travels in pieces of about pieceBytes.
const (
	maxStatementBytes = 8 << 20
	pieceBytes        = 1 << 20
)

// logWrite is a statement that adds events to the log.
type logWrite struct {
	request    store.AppendRequest
	events     []*newEvent
	columns    *eventColumns
	numbers    []int64 // of each event among those of its partition, from 1
	partitions []int32 // ascending
	counts     []int64 // the number of events for each of the partitions
	serials    []int64 // of each event in the table of staged events, if stageEvents has put it there

	// The results:
	before map[int32]int64 // the last sequence of each partition before the write, if the events were stored
	locked map[int32]int64 // the same in any case, but only from queueCheckedWrite
}

func newLogWrite(events []*newEvent, r store.AppendRequest) *logWrite {
	w := &logWrite{request: r, events: events, numbers: make([]int64, len(events)), before: make(map[int32]int64)}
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
		w.counts = append(w.counts, counts[partition])
	}
	return w
}

// stageEvents sends the events in pieces to the table of staged events, which needs no lock. The same transaction moves them to the log, so
// nobody else ever sees them there.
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

// queueWrite queues the cheapest statement that fits. It locks several partitions in ascending order first, as all writers do, so that no two
// of them wait for each other.
func (p *pgStore) queueWrite(batch *pgx.Batch, s *stream, w *logWrite, yields bool) {
	c := w.columns
	switch {
	case len(w.request.Expected) > 0 || w.serials != nil:
		p.queueCheckedWrite(batch, s, w, yields)
	case c.len() == 1 && yields:
		batch.Queue(p.sql("set_local"), "enable_seqscan", "off")
		batch.Queue(p.sql("append_one"), s.id, c.partition[0], c.ts[0], c.id[0], c.key[0], c.kind[0], c.metadata[0], string(c.payload[0])).
			Query(readNumbers(w.before))
	case len(w.partitions) == 1:
		arguments := append([]any{s.id, w.partitions[0], w.counts[0], yields}, c.partitionArguments()...)
		batch.Queue(p.sql("append_partition"), arguments...).Query(readNumbers(w.before))
	default:
		batch.Queue(p.sql("append_lock"), s.id, w.partitions)
		arguments := append([]any{s.id, w.partitions, w.counts, yields}, c.columnArguments()...)
		batch.Queue(p.sql("append"), append(arguments, w.numbers)...).Query(readNumbers(w.before))
	}
}

// queueCheckedWrite is for an append that expects sequences, or whose events are staged. The lock is a statement of its own, so that the next one
// sees the events of all earlier writers.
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

// explainRefusal returns the error of a write that has found other events than its request expects.
func (w *logWrite) explainRefusal() error {
	for _, partition := range w.partitions {
		want, isExpected := w.request.Expected[int(partition)]
		if isExpected && want != w.locked[partition] {
			return storekit.UnexpectedLast(int(partition), want, w.locked[partition])
		}
	}
	return storekit.ErrNoStream
}

// setSequences gives the events their sequences after the write. It also tells package delivery where the log ends.
func (w *logWrite) setSequences(s *stream) {
	for i, partition := range w.partitions {
		s.appended[partition].Store(w.before[partition] + w.counts[i])
	}
	for i, e := range w.events {
		e.sequence = w.before[w.columns.partition[i]] + w.numbers[i]
	}
}
