package pgstore

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// The dashboard and the metrics describe all groups of all streams. This file does so in the same few round trips
// whether there are five streams or five thousand.

// GroupsOf implements [rheo.Surveyor].
func (p *pgStore) GroupsOf(ctx context.Context, names ...string) ([]rheo.GroupInfo, error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	streams := make(map[int64]string)
	var staged []string
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("stream_ids"), names).Query(func(rows pgx.Rows) error {
			var id int64
			var name string
			var hasStaged bool
			_, err := pgx.ForEachRow(rows, []any{&id, &name, &hasStaged}, func() error {
				streams[id] = name
				if hasStaged {
					staged = append(staged, name)
				}
				return nil
			})
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	if err := p.moveStagedOf(ctx, staged); err != nil {
		return nil, err
	}
	infos, err := p.readGroups(streams, nil, func(queue func(*pgx.Batch)) error { return p.pool.roundTrip(ctx, reading, queue) })
	slices.SortStableFunc(infos, func(a, b rheo.GroupInfo) int { return strings.Compare(a.Stream, b.Stream) })
	return infos, err
}

// CountScheduledOf implements [rheo.Surveyor].
func (p *pgStore) CountScheduledOf(ctx context.Context, names ...string) (map[string]int64, error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	counts := make(map[string]int64)
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		// If one stream had all the scheduled events, the planner would otherwise scan the whole table for each stream.
		batch.Queue(p.sql("lookups_begin"))
		batch.Queue(p.sql("scheduled_counts"), names).Query(func(rows pgx.Rows) error {
			var name string
			var n int64
			_, err := pgx.ForEachRow(rows, []any{&name, &n}, func() error {
				counts[name] = n
				return nil
			})
			return err
		})
	})
	return counts, err
}

// GroupsOf implements [rheo.Surveyor]. Use [rheo.Client.Groups].
func (s *Store) GroupsOf(ctx context.Context, streams ...string) ([]rheo.GroupInfo, error) {
	return s.store.GroupsOf(ctx, streams...)
}

// CountScheduledOf implements [rheo.Surveyor]. Use [rheo.Client.ScheduleInfos].
func (s *Store) CountScheduledOf(ctx context.Context, streams ...string) (map[string]int64, error) {
	return s.store.CountScheduledOf(ctx, streams...)
}
