package pgstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

type groupKey struct{ stream, group string }

// EnsureGroup implements [rheo.Store].
func (p *pgStore) EnsureGroup(ctx context.Context, streamName, name string, wanted rheo.GroupConfig, after []int64) error {
	return p.withStream(ctx, streamName, func(s *stream) error { return p.ensureGroup(ctx, s, name, wanted, after) })
}

func (p *pgStore) ensureGroup(ctx context.Context, s *stream, name string, wanted rheo.GroupConfig, after []int64) error {
	if len(after) != s.partitions {
		return p.dropStream(s)
	}
	for {
		config, err := settings.NewGroup(ctx, wanted)
		if err != nil {
			return err
		}
		var isNew bool
		var existing storedConfig
		err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			batch.Queue(p.sql("trim_await_new_group"), s.id, name)
			batch.Queue(p.sql("confirm"), s.name)
			batch.Queue(p.sql("group_create"), s.id, s.name, name, config.Document(), p.clock.NowParameter(), after, storeparts.RandomKey()).
				Exec(noteInserted(&isNew))
			p.queueFindConfig(batch, s, name, &existing)
		})
		if err != nil || isNew {
			return err
		}
		if !existing.found {
			return p.dropStream(s)
		}
		if done, err := p.tryEdit(ctx, s, existing, settings.EnsureGroup(ctx, wanted)); err != nil || done {
			return err
		}
	}
}

// findGroup returns a group from the cache or the database. A cached group is valid only while its stream is the cached
// one, so evicting a stream from p.streams also invalidates its groups.
func (p *pgStore) findGroup(ctx context.Context, streamName, name string) (*group, error) {
	s, err := p.findStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	key := groupKey{streamName, name}
	if cached, ok := p.groups.Load(key); ok && cached.(*group).stream == s {
		return cached.(*group), nil
	}
	g := &group{pgStore: p, stream: s, name: name, ends: make([]atomic.Int64, s.partitions)}
	var found bool
	var encoded []byte
	var hash int64
	var createdAt time.Time
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("group_find"), s.id, name).QueryRow(scanRow(&found, &g.id, &encoded, &createdAt, &hash))
	})
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, p.explainMissing(ctx, s, storeparts.ErrNoGroup)
	}
	g.identity = storeparts.Identity(createdAt, g.id)
	g.config.Store(new(groupConfig))
	_ = g.useConfig(string(encoded), hash) // the first fetch will report the error
	if cached, loaded := p.groups.LoadOrStore(key, g); loaded && cached.(*group).stream == s {
		return cached.(*group), nil
	}
	p.groups.Store(key, g) // replace the entry that belongs to an outdated stream
	return g, nil
}

// explainMissing turns ErrNoGroup into ErrNoStream if the whole stream has been deleted. It needs a connection, so
// don't call it while holding one.
func (p *pgStore) explainMissing(ctx context.Context, s *stream, err error) error {
	if !errors.Is(err, storeparts.ErrNoGroup) {
		return err
	}
	if missing := p.readStream(ctx, s, func(*pgx.Batch) {}); missing != nil {
		return missing
	}
	return err
}

// PauseGroup implements [rheo.Store].
func (p *pgStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	return p.editGroup(ctx, stream, name, settings.PauseGroup(reason, until))
}

// SetOrdering implements [rheo.Reorderer]. The group's next fetch adapts its queues.
func (p *pgStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	return p.editGroup(ctx, stream, name, settings.SetOrdering(ctx, ordering))
}

// KeepAlive implements [rheo.Store]. It skips groups that another process has locked, and also runs the periodic
// maintenance in moved_check.sql, deleted_pending.sql and rows/sweep.sql.
func (p *pgStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	streams, names := splitNames(groups)
	return p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("keep_alive"), streams, names, p.clock.NowParameter())
		// Release the groups' locks first, because these scans can be slow while an old snapshot is open.
		batch.Queue("COMMIT AND CHAIN")
		batch.Queue(p.sql("deleted_pending"), true)
		batch.Queue(p.sql("set_local"), "enable_indexscan", "off") // other scans read each page of dead rows only once
		batch.Queue(p.sql("moved_check"), streams)
		batch.Queue("COMMIT AND CHAIN")
		batch.Queue(p.sql("rows/sweep"), streams, names, p.clock.NowParameter())
	})
}

func splitNames(groups []store.GroupName) (streams, names []string) {
	for _, g := range groups {
		streams = append(streams, g.Stream)
		names = append(names, g.Group)
	}
	return streams, names
}
