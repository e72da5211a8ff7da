package kvstore

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// A group is stored as one record for its configuration, plus one ledger per partition for its progress; format.go
// lists the keys. This file creates, changes and describes groups.

// group is a group as read in one transaction. Its exported fields are stored as JSON.
type group struct {
	tx        *transaction
	stream    *stream
	Name      string
	Prefix    string
	Config    settings.Group
	Pause     storekit.Pause
	CreatedAt time.Time
	SeenAt    time.Time // when a consumer was last active
}

func (g *group) identity() string { return storeparts.Identity(g.CreatedAt, g.Prefix) }

func (s *stream) findGroup(name string) (g *group, found bool) {
	g = &group{tx: s.tx, stream: s, Name: name}
	return g, s.tx.getJSON(s.groupsPrefix()+name, g)
}

// listGroups returns those of the named groups that exist, or every group if names is empty.
func (s *stream) listGroups(names ...string) (groups []*group) {
	for _, name := range s.tx.selectNames(s.groupsPrefix(), names) {
		if g, found := s.findGroup(name); found {
			groups = append(groups, g)
		}
	}
	return groups
}

func (s *stream) putGroup(g *group) { putRecord(s.tx, s.groupsPrefix()+g.Name, g) }

func withGroup[T any](ctx context.Context, begin beginFunc, streamName, name string, run func(*group) (T, error)) (T, error) {
	return withStream(ctx, begin, streamName, func(s *stream) (none T, _ error) {
		g, found := s.findGroup(name)
		if !found {
			return none, storeparts.ErrNoGroup
		}
		return run(g)
	})
}

func (k *kvStore) changeGroup(ctx context.Context, streamName, name string, change func(*group)) error {
	defer k.hubs.Stream(streamName).Wake()
	_, err := withGroup(ctx, k.db.Update, streamName, name, func(g *group) (any, error) {
		change(g)
		return nil, nil
	})
	return err
}

// EnsureGroup implements [rheo.Store].
func (k *kvStore) EnsureGroup(ctx context.Context, streamName, name string, wanted rheo.GroupConfig, after []int64) error {
	// Check in a read transaction first, so that a call that changes nothing does not wait for other writers.
	isUnchanged, err := withGroup(ctx, k.db.View, streamName, name, func(g *group) (bool, error) {
		edited, err := settings.EnsureGroup(ctx, wanted)(g.Config)
		return err == nil && edited.Document() == g.Config.Document(), err
	})
	if isUnchanged || err != nil && !errors.Is(err, rheo.ErrNotFound) {
		return err
	}
	return k.runUpdate(ctx, func(t *transaction) (err error) {
		s, found := t.findStream(streamName)
		if !found {
			return storeparts.ErrNoStream
		}
		g, found := s.findGroup(name)
		if found {
			return g.editConfig(settings.EnsureGroup(ctx, wanted))
		}
		g.Config, err = settings.NewGroup(ctx, wanted)
		if err != nil {
			return err
		}
		g.Prefix = newPrefix(s.Prefix)
		g.CreatedAt = t.now
		g.SeenAt = t.now
		for p, cursor := range after {
			g.putLedger(p, ledger.New(max(cursor, s.getBounds(p).First-1)))
		}
		s.putGroup(g)
		return nil
	})
}

func (g *group) editConfig(edit settings.GroupEdit) error {
	edited, err := edit(g.Config)
	if err != nil || edited.Document() == g.Config.Document() {
		return err
	}
	g.Config = edited
	g.stream.putGroup(g)
	return nil
}

// SetOrdering implements [rheo.Reorderer].
func (k *kvStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	return k.changeGroup(ctx, stream, name, func(g *group) {
		g.tx.noteError(g.editConfig(settings.SetOrdering(ctx, ordering)))
		for p := range g.stream.Config.Partitions {
			if l := g.getLedger(p); l.Rows().Count > 0 {
				l.WakeRows()
				g.putLedger(p, l)
			}
		}
	})
}

// PauseGroup implements [rheo.Store].
func (k *kvStore) PauseGroup(ctx context.Context, streamName, name, reason string, until time.Time) error {
	return k.changeGroup(ctx, streamName, name, func(g *group) {
		g.Pause = storekit.NewPause(reason, until)
		g.stream.putGroup(g)
	})
}

// KeepAlive implements [rheo.Store].
func (k *kvStore) KeepAlive(ctx context.Context, names []store.GroupName) error {
	return k.runUpdate(ctx, func(t *transaction) error {
		for _, name := range names {
			s, found := t.findStream(name.Stream)
			if !found {
				continue
			}
			if g, found := s.findGroup(name.Group); found {
				g.SeenAt = t.now
				s.putGroup(g)
			}
		}
		return nil
	})
}

// Groups implements [rheo.Store].
func (k *kvStore) Groups(ctx context.Context, streamName string, names ...string) ([]rheo.GroupInfo, error) {
	return withStream(ctx, k.db.View, streamName, func(s *stream) (infos []rheo.GroupInfo, _ error) {
		for _, g := range s.listGroups(names...) {
			infos = append(infos, g.readInfo())
		}
		return infos, nil
	})
}

func (g *group) readInfo() rheo.GroupInfo {
	s := g.stream
	now := g.tx.now
	info := rheo.GroupInfo{Stream: s.Name, Name: g.Name, CreatedAt: g.CreatedAt, ID: g.identity(), Idle: now.Sub(g.SeenAt)}
	g.Config.Describe(&info, now)
	g.Pause.AddTo(&info, now)
	for p := range s.Config.Partitions {
		b := s.getBounds(p)
		partition := storekit.PartitionInfo(p, g.getLedger(p), b.First, b.Last, 0, now)
		if partition.Lag > 0 {
			partition.OldestUnfinished = s.getEvent(p, partition.Frontier+1).Timestamp
		}
		info.Partitions = append(info.Partitions, partition)
	}
	for entry := range g.tx.scanPrefix(g.deadPrefix()) {
		info.DeadLetters++
		var d deadLetter
		if g.tx.decodeJSON(entry, &d) {
			storeparts.NoteFailure(&info, d.FailedAt)
		}
	}
	storeparts.SumPartitions(&info)
	return info
}

func (g *group) getLedger(p int) *ledger.Ledger {
	l := new(ledger.Ledger)
	key := g.ledgerKey(p)
	g.tx.noteDamage(key, l.UnmarshalBinary(g.tx.getBytes(key)))
	return l
}

func (g *group) putLedger(p int, l *ledger.Ledger, dead ...ledger.Dead) {
	value, err := l.MarshalBinary()
	g.tx.noteError(err)
	g.tx.putBytes(g.ledgerKey(p), value)
	for _, d := range dead {
		for sequence := d.From; sequence <= d.To; sequence++ {
			g.tx.putJSON(g.deadKey(p, sequence), deadLetter{p, sequence, d.Attempts, d.Reason, g.tx.now})
		}
	}
}
