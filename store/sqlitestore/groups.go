package sqlitestore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file creates, configures and describes groups. A group's settings are one JSON document in its row, which
// package settings edits.

// group is a snapshot of a group's row, plus this process's delivery state for the group.
type group struct {
	id        int64
	name      string
	identity  string
	stream    *stream
	config    settings.Group
	createdAt time.Time
	seenAt    time.Time // when a consumer was last active

	openDelivery sync.Once
	delivery     *delivery.Group
	outdated     atomic.Bool // the cached group must be reread, for example because it was deleted
}

// EnsureGroup implements [rheo.Store].
func (s *sqliteStore) EnsureGroup(ctx context.Context, stream, name string, wanted rheo.GroupConfig, after []int64) error {
	st, err := s.readStream(ctx, stream)
	if err != nil {
		return err
	}
	defer s.catalog.Load().streams.Delete(stream)
	existing, err := findGroup(ctx, s.session, st, name)
	if err != nil {
		return err
	}
	edit := settings.EnsureGroup(ctx, wanted)
	// Programs call EnsureGroup at every start and rarely change anything, so avoid the write lock if possible.
	if existing != nil {
		edited, err := edit(existing.config)
		if err != nil || edited.Document() == existing.config.Document() {
			return err
		}
	}
	// The settings need the values of ctx, which txCtx lacks.
	return s.write(ctx, func(txCtx context.Context, tx *transaction) error {
		existing, err := findGroup(txCtx, tx.session, st, name)
		if err != nil {
			return err
		}
		if existing != nil {
			return existing.editConfig(txCtx, tx, edit)
		}
		config, err := settings.NewGroup(ctx, wanted)
		if err != nil {
			return err
		}
		return s.createGroup(txCtx, tx, st, name, config.Document(), after)
	})
}

func (g *group) editConfig(ctx context.Context, tx *transaction, edit settings.GroupEdit) error {
	edited, err := edit(g.config)
	if err != nil {
		return err
	}
	_, err = tx.write(ctx, "configure-group", edited.Document(), g.id)
	return err
}

func (s *sqliteStore) createGroup(ctx context.Context, tx *transaction, st *stream, name, config string, after []int64) (err error) {
	if err := storeparts.CheckPartitions(len(after), st.config.Partitions); err != nil {
		return err
	}
	cursors := make([]int64, len(after))
	for p := range after {
		ends, err := tx.loadPartition(ctx, st, p)
		if err != nil {
			return err
		}
		cursors[p] = max(after[p], ends.first-1)
	}
	var id int64
	now := s.now().UnixMicro()
	tx.changes++
	for created := false; !created; { // retry if the random ID is taken
		if created, err = tx.queryRow(ctx, "create-group", []any{&id}, storeparts.RandomKey(), st.id, name, config, now, now); err != nil {
			return err
		}
	}
	for p, cursor := range cursors {
		if _, err := tx.write(ctx, "create-ledger", id, p, st.logOf(p), cursor, cursor); err != nil {
			return err
		}
	}
	return nil
}

// findGroup returns nil if the stream has no group with this name.
func findGroup(ctx context.Context, from *session, s *stream, name string) (*group, error) {
	found, err := s.readGroups(ctx, from, "group", name)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return found[0], nil
}

func (s *stream) readGroups(ctx context.Context, from *session, statement string, args ...any) ([]*group, error) {
	var all []*group
	var id, createdAt, seenAt int64
	var name, config string
	err := from.queryRows(ctx, statement, []any{&id, &name, &config, &createdAt, &seenAt}, func() (err error) {
		g := &group{
			id: id, name: name, identity: storeparts.Identity(time.UnixMicro(createdAt), id), stream: s,
			createdAt: time.UnixMicro(createdAt).UTC(), seenAt: time.UnixMicro(seenAt).UTC(),
		}
		g.config, err = settings.DecodeGroup(config)
		if err != nil {
			return fmt.Errorf("group %q: %w", name, err)
		}
		all = append(all, g)
		return nil
	}, append([]any{s.id}, args...)...)
	return all, err
}

// readGroup reads a group from the database, bypassing the cache.
func (s *sqliteStore) readGroup(ctx context.Context, stream, name string) (*group, error) {
	st, err := s.readStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	found, err := findGroup(ctx, s.session, st, name)
	if err == nil && found == nil {
		err = storeparts.ErrNoGroup
	}
	return found, err
}

// group returns a group, from the cache if possible. It may have been deleted since; see [sqliteStore.stream].
func (s *sqliteStore) group(ctx context.Context, stream, name string) (*group, error) {
	st, err := s.stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	if known, ok := st.groups.Load(name); ok && !known.(*group).outdated.Load() {
		return known.(*group), nil
	}
	found, err := s.readGroup(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	if found.stream.identity() != st.identity() {
		st.outdated.Store(true)
		return found, nil
	}
	found.stream = st
	st.groups.Store(name, found)
	return found, nil
}

// explainNoGroup returns the error for a missing group: ErrNoStream if the whole stream was deleted, or else
// ErrNoGroup.
func (s *stream) explainNoGroup(ctx context.Context, from *session) error {
	partitions, err := s.readPartitions(ctx, from)
	if err != nil {
		return err
	}
	if len(partitions) == 0 {
		s.outdated.Store(true)
		return storeparts.ErrNoStream
	}
	return storeparts.ErrNoGroup
}

// PauseGroup implements [rheo.Store].
func (s *sqliteStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	return s.editGroup(ctx, stream, name, settings.PauseGroup(reason, until))
}

// SetOrdering implements [rheo.Reorderer].
func (s *sqliteStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	err := s.editGroup(ctx, stream, name, settings.SetOrdering(ctx, ordering))
	if err != nil {
		return err
	}
	return s.RewriteLedgers(ctx, stream, name)
}

// editGroup applies an edit to a group's configuration, and wakes its consumers.
func (s *sqliteStore) editGroup(ctx context.Context, stream, name string, edit settings.GroupEdit) error {
	st, err := s.readStream(ctx, stream)
	if err != nil {
		return err
	}
	return s.write(ctx, func(ctx context.Context, tx *transaction) error {
		g, err := findGroup(ctx, tx.session, st, name)
		if err != nil {
			return err
		}
		if g == nil {
			return storeparts.ErrNoGroup
		}
		s.signalAvailable(tx, st)
		return g.editConfig(ctx, tx, edit)
	})
}

// KeepAlive implements [rheo.Store].
func (s *sqliteStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if _, err := s.loadCatalog(ctx); err != nil {
		return err
	}
	names := joinNames(groups)
	return s.write(ctx, func(ctx context.Context, tx *transaction) error {
		_, err := tx.write(ctx, "keep-alive", s.now().UnixMicro(), names)
		return err
	})
}

// joinNames encodes the names as a JSON array, for json_each.
func joinNames(groups []store.GroupName) string { return string(rheo.JSON(groups)) }

// FindDue implements [store.DueFinder].
func (s *sqliteStore) FindDue(ctx context.Context, groups []store.GroupName) (due []store.GroupName, err error) {
	if _, err := s.loadCatalog(ctx); err != nil {
		return nil, err
	}
	var name store.GroupName
	var isDue bool
	now := s.now().UnixMicro()
	var idle []store.GroupName // collect the idle groups, so that missing groups count as due
	err = s.session.queryRows(ctx, "due-groups", []any{&name.Stream, &name.Group, &isDue}, func() error {
		if !isDue {
			idle = append(idle, name)
		}
		return nil
	}, now, now, joinNames(groups))
	return storeparts.WithoutGroups(groups, idle), err
}

// Groups implements [rheo.Store].
func (s *sqliteStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	st, err := s.readStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	groups, err := readNamed(names, func(statement string, args ...any) ([]*group, error) {
		return st.readGroups(ctx, s.session, statement, args...)
	}, "groups", "group")
	if err != nil {
		return nil, err
	}
	var infos []rheo.GroupInfo
	for _, g := range groups {
		info, err := g.describeGroup(ctx, s.session, s.now())
		if err != nil {
			return nil, err
		}
		if len(info.Partitions) == 0 {
			continue // the group was deleted after its row was read
		}
		infos = append(infos, info)
	}
	return infos, nil
}

func (g *group) describeGroup(ctx context.Context, from *session, now time.Time) (rheo.GroupInfo, error) {
	info := rheo.GroupInfo{Stream: g.stream.name, Name: g.name, CreatedAt: g.createdAt, ID: g.identity, Idle: now.Sub(g.seenAt)}
	g.config.Describe(&info, now)
	var partition int
	var cursor, first, last int64
	var state []byte
	err := from.queryRows(ctx, "ledgers", []any{&partition, &cursor, &state, &first, &last}, func() error {
		l, err := storeparts.DecodeLedger(state, cursor, partition)
		if err != nil {
			return err
		}
		info.Partitions = append(info.Partitions, storekit.PartitionInfo(partition, l, first, last, 0, now))
		return nil
	}, g.id)
	if err != nil {
		return rheo.GroupInfo{}, err
	}
	for i := range info.Partitions {
		p := &info.Partitions[i]
		if p.Lag == 0 {
			continue
		}
		var timestamp int64
		found, err := from.queryRow(ctx, "timestamp", []any{&timestamp}, g.stream.placeOf(p.Partition, p.Frontier+1))
		if err != nil {
			return rheo.GroupInfo{}, err
		}
		if found {
			p.OldestUnfinished = time.UnixMicro(timestamp).UTC()
		}
	}
	storeparts.SumPartitions(&info)
	var lastFailedAt int64
	_, err = from.queryRow(ctx, "count-dead-letters", []any{&info.DeadLetters, &lastFailedAt}, storeparts.LastDeadLetters, g.id)
	if info.DeadLetters > 0 {
		storeparts.NoteFailure(&info, time.UnixMicro(lastFailedAt))
	}
	return info, err
}
