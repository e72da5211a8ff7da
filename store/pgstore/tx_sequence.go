package pgstore

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Events that your transaction has staged get their sequences after the commit, when a mover puts them into the log.
// You should still see them in your next query. So readLog also asks whether the stream has staged events.
// Usually it has none. Otherwise the read moves them, and reads again. Under store.AllowPending it need not wait.

// readLog sends statements that read the log, in one round trip. They set hasStaged if the stream has events without a sequence, because a
// transaction of yours has appended them. If the mover then gives them their sequences, readLog sends the statements again.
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

// moveAndRepeat is for a read that has seen staged events. It reads again if they have their sequences now.
func (s *stream) moveAndRepeat(ctx context.Context, read func() error) error {
	again, err := s.mover.MoveForRead(ctx)
	if err != nil || !again {
		return err
	}
	return read()
}

// readStream is like readLog, and checks that the stream exists.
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

// newCallMover returns a mover without watchers, which therefore moves only during a call. It leaves the rest to mover.go.
func (p *pgStore) newCallMover(s *stream) *storekit.Mover {
	return storekit.NewMover(&p.life, new(storekit.Hub), func(ctx context.Context, wait bool) (storekit.Moved, error) {
		if !wait && p.isMoverPolling(s.name) {
			return storekit.Moved{IsBusy: true}, nil
		}
		result, err := p.moveStaged(ctx, s, wait)
		if err == nil && !wait {
			p.hintMover(s.name)
		}
		return result.Moved, err
	})
}

// moved is the result of one step of a mover.
type moved struct {
	storekit.Moved
	events int
}

// moveStaged makes one step. It is safe to repeat, so an interrupted call counts as reading.
// IsBusy in the result means that the step could not run, unlike that of a notice.
func (p *pgStore) moveStaged(ctx context.Context, s *stream, wait bool) (moved, error) {
	var types []string // of each event
	var last, newest *int64
	var dropped []store.DroppedEvent
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("pending_move"), s.id, wait, storekit.MaxMovedEvents, storekit.MaxMovedBytes).QueryRow(func(row pgx.Row) error {
			var encoded []byte
			if err := row.Scan(&last, &newest, &types, &encoded); err != nil || encoded == nil {
				dropped = nil
				return err
			}
			return json.Unmarshal(encoded, &dropped)
		})
	})
	if err != nil || last == nil {
		return moved{Moved: storekit.Moved{IsBusy: true}}, err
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
	return moved{Moved: storekit.Moved{Last: *last, Newest: *newest}, events: len(types)}, nil
}

// OnDrop implements [store.DropNotifier].
func (p *pgStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	p.reportDropped.Store(&report)
}

// moveStagedOf gives the events of committed transactions their sequences, so that a description of their streams includes them.
func (p *pgStore) moveStagedOf(ctx context.Context, streams []string) error {
	for _, name := range streams {
		err := p.withStream(ctx, name, func(s *stream) error { return p.readStream(ctx, s, func(*pgx.Batch) {}) })
		if err != nil && !errors.Is(err, storekit.ErrNoStream) {
			return err
		}
	}
	return nil
}
