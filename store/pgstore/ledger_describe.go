package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file computes a partition's statistics, such as its lag, from a ledger (the group's encoded progress).
//
// A transaction acknowledges an event by inserting a note, which reaches the ledger only later (ledger_notes.go), but
// the event must already count as finished. The notes are applied to a private copy of the ledger and nothing is
// written, because monitoring a group must not slow it down (TestWatchingWritesNothing).

// describeLedger returns the progress in the row's ledger, including its notes. hasStaleFrontier is true if the notes
// have advanced the frontier, the sequence up to which every event is finished.
func (r *groupRow) describeLedger() (info rheo.PartitionInfo, hasStaleFrontier bool, err error) {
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

// stalePartition is a partition whose OldestUnfinished was looked up with an outdated frontier (committed offset).
type stalePartition struct {
	stream    int64
	group     int // index into the group descriptions
	partition int
}

// correctOldestUnfinished sets OldestUnfinished in the stale partitions from the event after the actual frontier.
func (p *pgStore) correctOldestUnfinished(ctx context.Context, infos []rheo.GroupInfo, stale []stalePartition) error {
	var streams, sequences []int64
	var partitions []int
	for _, s := range stale {
		streams = append(streams, s.stream)
		partitions = append(partitions, s.partition)
		sequences = append(sequences, infos[s.group].Partitions[s.partition].Frontier+1)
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
	for i, s := range stale {
		if times[i] != nil {
			infos[s.group].Partitions[s.partition].OldestUnfinished = times[i].UTC()
		}
	}
	return nil
}
