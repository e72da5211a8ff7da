package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
)

// A kept event is the retained copy of a trimmed event that a group still needs. trim.go creates these copies.

// FindKept implements [store.KeptFinder].
func (s *Store) FindKept(ctx context.Context, r store.KeptRequest) (places []store.Place, err error) {
	p := s.store
	err = p.withStream(ctx, r.Stream, func(found *stream) error {
		return p.readStream(store.AllowPending(ctx), found, func(batch *pgx.Batch) {
			batch.Queue(p.sql("lookups_begin"))
			batch.Queue(p.sql("kept_find"), found.id, r.IDs, r.Keys, r.Limit).Query(func(rows pgx.Rows) (err error) {
				places, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.Place])
				return err
			})
		})
	})
	return places, err
}

// CountKept implements [store.KeptCounter].
func (s *Store) CountKept(ctx context.Context, name string) (n int64, err error) {
	p := s.store
	err = p.withStream(ctx, name, func(found *stream) error {
		return p.readStream(store.AllowPending(ctx), found, func(batch *pgx.Batch) {
			batch.Queue(p.sql("kept_count"), found.id).QueryRow(func(row pgx.Row) error { return row.Scan(&n) })
		})
	})
	return n, err
}

// removeKept deletes the retained copies that no group still has to handle or has dead-lettered. Each call checks one
// page, continuing where the previous call stopped.
func (p *pgStore) removeKept(ctx context.Context, s *stream) error {
	after := beforeAll
	if next := s.nextKept.Load(); next != nil {
		after = *next
	}
	last, found, err := p.runPage(ctx, p.sql("kept_remove"), s.id, after, store.KeptPerTrim)
	if err == nil && !found && after != beforeAll {
		last, _, err = p.runPage(ctx, p.sql("kept_remove"), s.id, beforeAll, store.KeptPerTrim)
	}
	s.nextKept.Store(&last)
	return err
}
