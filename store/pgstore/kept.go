package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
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
	page, err := p.removeKeptPage(ctx, s, after)
	if err == nil && !page.found && after != beforeAll {
		after = beforeAll
		page, err = p.removeKeptPage(ctx, s, after)
	}
	s.nextKept.Store(&page.last)
	if err != nil || len(page.notedIn) == 0 {
		return err
	}
	ctx, cancel := storeparts.WithNotesTimeout(ctx)
	defer cancel()
	for group, partitions := range page.notedIn {
		_ = p.changeProgress(ctx, s.name, group, // the next Trim tries again
			func(*rowsGroup) error { return nil },
			func() error { return p.ledgers.FinishNotes(ctx, s.name, group, partitions) })
	}
	_, _ = p.removeKeptPage(ctx, s, after)
	return nil
}

// keptPage is the result of kept_remove.sql.
type keptPage struct {
	found bool
	last  position
	// notedIn lists, by group name, the partitions in which a copy's event has a note; see [storeparts.WithNotesTimeout].
	notedIn map[string][]int
}

func (p *pgStore) removeKeptPage(ctx context.Context, s *stream, after position) (page keptPage, err error) {
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		page = keptPage{last: beforeAll}
		p.queueSettings(batch, txSettings{commitsAsync: true})
		batch.Queue(p.sql("kept_remove"), s.id, after.partition, after.sequence, store.KeptPerTrim).
			QueryRow(scanRow(&page.found, &page.last.partition, &page.last.sequence, &page.notedIn))
	})
	return page, err
}
