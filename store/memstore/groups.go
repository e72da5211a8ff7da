package memstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// A group consists of its configuration, plus one ledger per partition for its progress. This file creates, changes and
// describes groups, and delivery.go connects them to the shared code for fetching and settling.

type group struct {
	name      string
	identity  string
	createdAt time.Time
	delivery  *delivery.Group
	progress  []*progress // by partition

	mu     sync.Mutex
	config settings.Group
	seenAt time.Time // when a consumer was last active
	limits map[int64]store.LimitRecord
}

func (g *group) encodedConfig() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.config.Document()
}

// progress is a group's state in one partition.
type progress struct {
	mu      sync.Mutex
	ledger  *ledger.Ledger
	rows    waiting.Index
	dead    []deadLetter // sorted by sequence number
	version int64        // changes with the ledger; see delivery.Row.Version
}

// EnsureGroup implements [rheo.Store].
func (m *memStore) EnsureGroup(ctx context.Context, stream, name string, wanted rheo.GroupConfig, after []int64) error {
	s, err := m.findStream(ctx, stream)
	if err != nil {
		return err
	}
	config, err := settings.NewGroup(ctx, wanted)
	if err != nil {
		return err
	}
	if err := storeparts.CheckPartitions(len(after), len(s.partitions)); err != nil {
		return err
	}
	s.trimMu.RLock()
	defer s.trimMu.RUnlock()
	now := m.now()
	g := &group{name: name, identity: storeparts.Identity(now, storeparts.RandomVersion()), config: config, createdAt: now, seenAt: now}
	for p, cursor := range after {
		g.progress = append(g.progress, &progress{ledger: ledger.New(max(cursor, s.partitions[p].view().first-1))})
	}
	g.delivery = m.NewGroup(&groupStorage{m, s, g}, delivery.Options{Name: name, ID: g.identity, Partitions: len(g.progress)})
	if existing, exists := s.groups.LoadOrStore(name, g); exists {
		return existing.(*group).editConfig(settings.EnsureGroup(ctx, wanted))
	}
	return nil
}

func (g *group) editConfig(edit settings.GroupEdit) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	edited, err := edit(g.config)
	if err == nil {
		g.config = edited
	}
	return err
}

// SetOrdering implements [rheo.Reorderer].
func (m *memStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	_, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	if err := g.editConfig(settings.SetOrdering(ctx, ordering)); err != nil {
		return err
	}
	return m.RewriteLedgers(ctx, stream, name)
}

// DeleteGroup implements [rheo.Store].
func (m *memStore) DeleteGroup(ctx context.Context, stream, name string) error {
	s, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	s.groups.CompareAndDelete(name, g)
	s.watchers.Wake() // so that consumers notice the deletion
	return nil
}

// PauseGroup implements [rheo.Store].
func (m *memStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	s, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	defer s.watchers.Wake()
	return g.editConfig(settings.PauseGroup(reason, until))
}

// KeepAlive implements [rheo.Store].
func (m *memStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	for _, name := range groups {
		_, g, err := m.findGroup(ctx, name.Stream, name.Group)
		if errors.Is(err, rheo.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		g.mu.Lock()
		g.seenAt = m.now()
		g.mu.Unlock()
	}
	return nil
}

// Groups implements [rheo.Store].
func (m *memStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	s, err := m.findStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	var infos []rheo.GroupInfo
	s.groups.Range(func(name, g any) bool {
		if len(names) == 0 || slices.Contains(names, name.(string)) {
			infos = append(infos, s.describeGroup(g.(*group), m.now()))
		}
		return true
	})
	slices.SortFunc(infos, func(a, b rheo.GroupInfo) int { return strings.Compare(a.Name, b.Name) })
	return infos, nil
}

func (s *stream) describeGroup(g *group, now time.Time) rheo.GroupInfo {
	g.mu.Lock()
	info := rheo.GroupInfo{Stream: s.name, Name: g.name, CreatedAt: g.createdAt, ID: g.identity, Idle: now.Sub(g.seenAt)}
	g.config.Describe(&info, now)
	g.mu.Unlock()
	for p, progress := range g.progress {
		partition, dead := progress.describePartition(s.partitions[p], now)
		info.Partitions = append(info.Partitions, partition)
		info.DeadLetters += int64(dead)
		for _, d := range progress.lastDead(storeparts.LastDeadLetters) {
			storeparts.NoteFailure(&info, d.failedAt)
		}
	}
	storeparts.SumPartitions(&info)
	return info
}

func (pr *progress) describePartition(p *partition, now time.Time) (info rheo.PartitionInfo, dead int) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	v := p.view()
	info = storekit.PartitionInfo(p.number, pr.ledger, v.first, v.last(), 0, now)
	if info.Lag > 0 {
		oldest, _ := p.findEvent(v, info.Frontier+1)
		info.OldestUnfinished = oldest.Timestamp
	}
	return info, len(pr.dead)
}

func (m *memStore) findGroup(ctx context.Context, streamName, name string) (*stream, *group, error) {
	s, err := m.findStream(ctx, streamName)
	if err != nil {
		return nil, nil, err
	}
	found, ok := s.groups.Load(name)
	if !ok {
		return nil, nil, storeparts.ErrNoGroup
	}
	return s, found.(*group), nil
}
