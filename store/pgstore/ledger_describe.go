package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file computes the statistics of a partition, such as its lag, for groups_describe.go. It serves groups
// in ledgers.
//
// A note reaches the ledger later (ledger_notes.go), but its event must already count as finished. So the notes are
// applied to a private copy of the ledger, and nothing is written: watching a group must not slow it
// (TestWatchingWritesNothing). That can move the frontier, the sequence up to which all events are finished.

// describeLedger counts the events with a note as finished. HasMoved is true if that has moved the frontier.
func (r *groupRow) describeLedger() (info rheo.PartitionInfo, hasMoved bool, err error) {
	l, err := storekit.DecodeLedger(r.ledger.Encoded, r.ledger.Cursor, r.ledger.Partition)
	if err != nil {
		return rheo.PartitionInfo{}, false, err
	}
	storedFrontier := l.Frontier()
	acks := make([]ledger.Settlement, len(r.noteSequences))
	for i, sequence := range r.noteSequences {
		acks[i] = ledger.Settlement{Ref: ledger.Ref{Sequence: sequence, Claim: uint64(r.noteClaims[i])}, Outcome: ledger.Ack}
	}
	l.Settle(acks, 0)
	info = storekit.PartitionInfo(r.ledger.Partition, l, r.ledger.First, r.ledger.Last, 0, time.UnixMicro(r.now))
	return info, l.Frontier() != storedFrontier, nil
}

// notedPartition is a partition of a described group in which notes have moved the frontier.
type notedPartition struct {
	stream    int64
	group     int // the index of its description
	partition int
}

// readOldestUnfinished corrects OldestUnfinished, the timestamp of the event after the frontier, in the noted
// partitions. The query of Groups has used the stored frontier, and so has read the timestamp of an event that a note
// has finished.
func (p *pgStore) readOldestUnfinished(ctx context.Context, infos []rheo.GroupInfo, noted []notedPartition) error {
	var streams, sequences []int64
	var partitions []int
	for _, n := range noted {
		streams = append(streams, n.stream)
		partitions = append(partitions, n.partition)
		sequences = append(sequences, infos[n.group].Partitions[n.partition].Frontier+1)
	}
	var times []*time.Time
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("ledger/event_times"), streams, partitions, sequences).Query(func(rows pgx.Rows) (err error) {
			times, err = pgx.CollectRows(rows, pgx.RowTo[*time.Time])
			return err
		})
	})
	if err != nil {
		return err
	}
	for i, n := range noted {
		if times[i] != nil {
			infos[n.group].Partitions[n.partition].OldestUnfinished = times[i].UTC()
		}
	}
	return nil
}
