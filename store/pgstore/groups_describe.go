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
	"github.com/rheo-go/rheo/store/settings"
)

// This file describes groups for Groups and GroupsOf. sql/groups.sql returns one row per group and partition, and
// groupCollector merges each group's rows into one GroupInfo.

// Groups implements [rheo.Store].
func (p *pgStore) Groups(ctx context.Context, streamName string, names ...string) (infos []rheo.GroupInfo, err error) {
	err = p.withStream(ctx, streamName, func(s *stream) error {
		infos, err = p.readGroups(map[int64]string{s.id: s.name}, names, func(queue func(*pgx.Batch)) error {
			return p.readStream(ctx, s, queue)
		})
		return err
	})
	if storeparts.IsAwaited(ctx) {
		p.skipOtherTypes(infos)
	}
	return infos, err
}

// readGroups describes the named groups of the streams, or all their groups if names is nil. streams maps each stream's
// ID to its name. The result is sorted by stream ID and group name.
func (p *pgStore) readGroups(
	streams map[int64]string, names []string, send func(queue func(*pgx.Batch)) error,
) ([]rheo.GroupInfo, error) {
	ids := slices.Collect(maps.Keys(streams))
	var c groupCollector
	err := send(func(batch *pgx.Batch) {
		c = groupCollector{streams: streams} // discard the rows of an earlier attempt
		now := p.clock.NowParameter()
		batch.Queue(p.sql("generic_plans"))
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("groups"), ids, names, now, storeparts.LastDeadLetters).Query(c.readRows)
	})
	for i := range c.infos {
		storeparts.SumPartitions(&c.infos[i])
	}
	return c.infos, err
}

// groupCollector builds the descriptions of groups from the rows of sql/groups.sql, which must be sorted by group and
// partition.
type groupCollector struct {
	streams map[int64]string // names by ID
	infos   []rheo.GroupInfo
}

func (c *groupCollector) readRows(rows pgx.Rows) error {
	var r groupRow
	_, err := pgx.ForEachRow(rows, r.scanTargets(), func() error { return c.addRow(&r) })
	return err
}

func (c *groupCollector) addRow(r *groupRow) error {
	if c.startsGroup(r) {
		info, err := r.describeGroup(c.streams[r.stream])
		if err != nil {
			return err
		}
		c.infos = append(c.infos, info)
	}
	info := &c.infos[len(c.infos)-1]
	info.DeadLetters += r.deadLetters
	if r.failedAt != nil {
		storeparts.NoteFailure(info, *r.failedAt)
	}
	partition, err := r.describePartition()
	info.Partitions = append(info.Partitions, partition)
	return err
}

func (c *groupCollector) startsGroup(r *groupRow) bool {
	if len(c.infos) == 0 {
		return true
	}
	last := &c.infos[len(c.infos)-1]
	return last.Name != r.name || last.Stream != c.streams[r.stream]
}

// groupRow is a row of sql/groups.sql, which describes one group in one partition.
type groupRow struct {
	stream    int64
	id        int64
	name      string
	config    []byte
	createdAt time.Time
	seenAt    time.Time
	now       int64 // microseconds since 1970

	partition        int
	first, last      int64 // the bounds of the log
	oldestUnfinished *time.Time
	deadLetters      int64
	failedAt         *time.Time // when the last dead letter was written
	counts           []byte     // an [openCounts] as JSON
}

func (r *groupRow) scanTargets() []any {
	return []any{
		&r.stream, &r.id, &r.name, &r.config, &r.createdAt, &r.seenAt,
		&r.partition, &r.first, &r.last, &r.now, &r.oldestUnfinished, &r.deadLetters, &r.failedAt, &r.counts,
	}
}

// describeGroup returns the part of a group's description that is the same in all its rows.
func (r *groupRow) describeGroup(stream string) (rheo.GroupInfo, error) {
	config, err := settings.DecodeGroup(string(r.config))
	if err != nil {
		return rheo.GroupInfo{}, err
	}
	now := time.UnixMicro(r.now)
	info := rheo.GroupInfo{
		Stream: stream, Name: r.name, ID: storeparts.Identity(r.createdAt, r.id),
		CreatedAt: r.createdAt.UTC(), Idle: max(0, now.Sub(r.seenAt)),
	}
	config.Describe(&info, now)
	return info, nil
}

// describePartition returns the group's progress in the row's partition.
func (r *groupRow) describePartition() (rheo.PartitionInfo, error) {
	var counts openCounts
	err := json.Unmarshal(r.counts, &counts)
	info := counts.describePartition(r.partition, r.first, r.last)
	if info.Lag > 0 && r.oldestUnfinished != nil {
		info.OldestUnfinished = r.oldestUnfinished.UTC()
	}
	return info, err
}
