package pgstore

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file describes groups. groups.sql returns a row for each group and partition, whose progress rows_open.go or
// ledger_describe.go computes.

// Groups implements [rheo.Store].
func (p *pgStore) Groups(ctx context.Context, streamName string, names ...string) (infos []rheo.GroupInfo, err error) {
	err = p.withStream(ctx, streamName, func(s *stream) error {
		infos, err = p.readGroups(ctx, map[int64]string{s.id: s.name}, names, func(queue func(*pgx.Batch)) error {
			return p.readStream(ctx, s, queue)
		})
		return err
	})
	if storeparts.IsAwaited(ctx) {
		p.passOtherTypes(infos)
	}
	return infos, err
}

// readGroups describes groups of streams, sorted by the ID of the stream and by name. Streams has the names by ID. If
// names is nil, it describes all their groups. Read sends the statements.
func (p *pgStore) readGroups(
	ctx context.Context, streams map[int64]string, names []string, read func(queue func(*pgx.Batch)) error,
) (infos []rheo.GroupInfo, err error) {
	ids := slices.Collect(maps.Keys(streams))
	var noted []notedPartition
	err = read(func(batch *pgx.Batch) {
		batch.Queue(p.sql("generic_plans"))
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("groups"), ids, names, p.clock.NowParameter(), storeparts.LastDeadLetters).Query(readGroupInfos(streams, &infos, &noted))
	})
	if err == nil && len(noted) > 0 {
		err = p.readOldestUnfinished(ctx, infos, noted)
	}
	for i := range infos {
		storekit.SumPartitions(&infos[i])
	}
	return infos, err
}

// groupRow describes a group in one partition.
type groupRow struct {
	stream     int64
	id         int64
	name       string
	config     []byte
	createdAt  time.Time
	seenAt     time.Time
	ledger     delivery.Row
	now        int64 // microseconds since 1970
	unfinished *time.Time
	dead       int64
	failedAt   *time.Time // of the last dead letter
	// The notes of the events that transactions have acknowledged, and that are still open in the ledger.
	noteSequences, noteClaims []int64
	counts                    []byte // a [rowsCounts] as JSON; nil if the group has ledgers
}

// readGroupInfos returns a function that reads rows, which are sorted by group and partition. It fills infos, and noted
// with the partitions whose OldestUnfinished must be read again.
func readGroupInfos(streams map[int64]string, infos *[]rheo.GroupInfo, noted *[]notedPartition) func(pgx.Rows) error {
	*infos = nil
	*noted = nil
	return func(rows pgx.Rows) error {
		var r groupRow
		targets := []any{
			&r.stream, &r.id, &r.name, &r.config, &r.createdAt, &r.seenAt, &r.ledger.Partition, &r.ledger.Cursor, &r.ledger.Encoded,
			&r.ledger.First, &r.ledger.Last, &r.now, &r.unfinished, &r.dead, &r.failedAt, &r.noteSequences, &r.noteClaims, &r.counts,
		}
		_, err := pgx.ForEachRow(rows, targets, func() error {
			if n := len(*infos); n == 0 || (*infos)[n-1].Name != r.name || (*infos)[n-1].Stream != streams[r.stream] {
				config, err := settings.DecodeGroup(string(r.config))
				if err != nil {
					return err
				}
				now := time.UnixMicro(r.now)
				*infos = append(*infos, rheo.GroupInfo{
					Stream: streams[r.stream], Name: r.name, CreatedAt: r.createdAt.UTC(), Idle: max(0, now.Sub(r.seenAt)),
					ID: storekit.Identity(r.createdAt, r.id),
				})
				config.Describe(&(*infos)[n], now)
			}
			info := &(*infos)[len(*infos)-1]
			info.DeadLetters += r.dead
			if r.failedAt != nil {
				storeparts.NoteFailure(info, *r.failedAt)
			}
			partition, hasMoved, err := r.describePartition()
			if hasMoved && partition.Lag > 0 {
				*noted = append(*noted, notedPartition{r.stream, len(*infos) - 1, partition.Partition})
			}
			info.Partitions = append(info.Partitions, partition)
			return err
		})
		return err
	}
}

// describePartition returns the progress of the group. HasMoved is true if the server has looked up the wrong event for
// OldestUnfinished.
func (r *groupRow) describePartition() (info rheo.PartitionInfo, hasMoved bool, err error) {
	if r.counts == nil {
		info, hasMoved, err = r.describeLedger()
	} else {
		var counts rowsCounts
		err = json.Unmarshal(r.counts, &counts)
		info = counts.describePartition(r.ledger.Partition, r.ledger.First, r.ledger.Last)
	}
	if info.Lag > 0 && r.unfinished != nil {
		info.OldestUnfinished = r.unfinished.UTC()
	}
	return info, hasMoved, err
}
