package pgstore

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Events staged by a user's transaction get their sequences only after the commit, when a mover puts them into the log.
// The user's next query should still see them, so every read also checks for staged events. In the rare case that there
// are any, it moves them and reads again. With store.AllowPending, a read doesn't have to wait for that.

// readLog sends statements that read the log, in one round trip. They must set *hasStaged if the stream has staged
// events, and are sent again once those events have been moved.
func (p *pgStore) readLog(ctx context.Context, s *stream, queue func(batch *pgx.Batch, hasStaged *bool)) error {
	var hasStaged bool
	read := func() error {
		return p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) { queue(batch, &hasStaged) })
	}
	if err := read(); err != nil || !hasStaged {
		return err
	}
	return s.moveAndRepeat(ctx, read)
}

// moveAndRepeat handles a read that saw staged events. It tries to move them, and repeats the read if they are now in
// the log.
func (s *stream) moveAndRepeat(ctx context.Context, read func() error) error {
	again, err := s.mover.MoveForRead(ctx)
	if err != nil || !again {
		return err
	}
	return read()
}

// readStream is like readLog, but adds the check for staged events itself, and fails if the stream is gone.
func (p *pgStore) readStream(ctx context.Context, s *stream, queue func(*pgx.Batch)) error {
	var exists bool
	err := p.readLog(ctx, s, func(batch *pgx.Batch, hasStaged *bool) {
		batch.Queue(p.sql("stream_check"), s.id, s.name).QueryRow(scanRow(&exists, nil, hasStaged))
		queue(batch)
	})
	if err == nil && !exists {
		return p.dropStream(s)
	}
	return err
}

// newCallMover returns a mover that runs only when a call needs it. Background moves are left to mover.go.
func (p *pgStore) newCallMover(s *stream) *storeparts.Mover {
	return storeparts.NewMover(&p.life, new(storeparts.Hub), func(ctx context.Context, wait bool) (storeparts.Moved, error) {
		if !wait && p.isMoverPolling(s.name) {
			return storeparts.Moved{IsBusy: true}, nil
		}
		result, err := p.moveStaged(ctx, s, wait)
		if err == nil && !wait {
			p.wakeMover(s.name)
		}
		return result.Moved, err
	})
}

type moved struct {
	storeparts.Moved
	events int
}

// moveStaged moves one batch of staged events into the log. The move is idempotent, so its errors are treated like
// those of a read. IsBusy in the result means that the move couldn't run, and is unrelated to notice.IsBusy.
func (p *pgStore) moveStaged(ctx context.Context, s *stream, wait bool) (moved, error) {
	var types []string // one per moved event
	var last, newest *int64
	var dropped []store.DroppedEvent
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("pending_move"), s.id, wait, storeparts.MaxMovedEvents, storeparts.MaxMovedBytes).QueryRow(func(row pgx.Row) error {
			var encoded []byte
			if err := row.Scan(&last, &newest, &types, &encoded); err != nil || encoded == nil {
				dropped = nil
				return err
			}
			return json.Unmarshal(encoded, &dropped)
		})
	})
	if err != nil || last == nil {
		return moved{Moved: storeparts.Moved{IsBusy: true}}, err
	}
	if report := p.reportDropped.Load(); report != nil {
		for _, e := range dropped {
			e.Stream = s.name
			(*report)(ctx, e)
		}
	}
	if *last > 0 {
		n := &notice{Stream: s.name, Types: make(map[string]int)}
		for _, name := range types {
			n.Types[name]++
		}
		p.announce(n)
	}
	return moved{Moved: storeparts.Moved{Last: *last, Newest: *newest}, events: len(types)}, nil
}

// OnDrop implements [store.DropNotifier].
func (p *pgStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	p.reportDropped.Store(&report)
}

// moveStagedOf moves the streams' staged events into the log, so that a description of the streams includes them.
func (p *pgStore) moveStagedOf(ctx context.Context, streams []string) error {
	for _, name := range streams {
		err := p.withStream(ctx, name, func(s *stream) error { return p.readStream(ctx, s, func(*pgx.Batch) {}) })
		if err != nil && !errors.Is(err, storeparts.ErrNoStream) {
			return err
		}
	}
	return nil
}
