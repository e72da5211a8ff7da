package mongostore

import (
	"context"
	"errors"
	"hash/fnv"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// Package delivery has the rules for fetching and settling, and works on ledgers (a group's progress in one partition).
// This file connects the store to that package and loads the ledgers. delivery_due.go loads them for a fetch,
// delivery_swap.go writes them, and delivery_events.go reads the events.
//
// A ledger write cannot be made conditional on the group's document. Instead, each ledger stores a hash of the group's
// configuration, which is reset whenever the configuration changes. Without the check in currentConfig, processes would
// keep using an old filter or ordering.
//
// These calls must not join a transaction from the caller's context, so each starts with withoutSession or begin.

// groupStorage implements [delivery.Swapper] for one group. It stores the *ledgerDocument in each row's Own field.
type groupStorage struct {
	*mongoStore
	group    *group                 // may be stale, so use only its immutable fields
	config   atomic.Pointer[string] // the most recently read configuration
	isShared atomic.Bool            // a recent fetch saw other processes consuming the group
	delivery *delivery.Group

	eventsPerCommit atomic.Int64 // average over the commits that the last Select read
}

func (m *mongoStore) newStorage(g *group) *groupStorage {
	s := &groupStorage{mongoStore: m, group: g}
	s.delivery = m.NewGroup(s, delivery.Options{
		Name: g.name, ID: g.identity, Partitions: g.plan.Partitions, Config: g.encodeConfig(), LateKeys: true, Clock: m.options.Clock,
	})
	return s
}

// encodeConfig returns the settings that affect delivery. It omits the revision, which doesn't, and which the hashes
// in stored ledgers don't include.
func (g *group) encodeConfig() string {
	config := g.config.GroupConfig
	config.Revision = 0
	return g.config.AddAnnounced(delivery.EncodeConfig(config, storekit.Pause{}))
}

// hashConfig returns the value for ledgerDocument.Config. The result is never 0, because 0 marks a reset hash.
func hashConfig(encoded string) int64 {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(encoded)) // never fails
	return int64(hash.Sum64() | 1)
}

// findDelivery is a [delivery.Finder].
func (m *mongoStore) findDelivery(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
	ctx, err := m.begin(ctx)
	if err != nil {
		return nil, err
	}
	find := m.group
	if fresh {
		find = m.readGroup
	}
	g, err := find(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	return g.storage.delivery, nil
}

// Now implements [delivery.Storage].
func (g *groupStorage) Now(ctx context.Context) (time.Time, error) { return g.now(withoutSession(ctx)) }

// Load implements [delivery.Storage].
func (g *groupStorage) Load(ctx context.Context, q *delivery.Query) (s delivery.Snapshot, err error) {
	ctx = withoutSession(ctx)
	if q.Due != nil {
		return g.loadDue(ctx, q)
	}
	load := g.loadAll
	if q.Reopens {
		load = g.loadForRepair
	}
	var delay backoff
	for {
		s, err = load(ctx, q)
		if !errors.Is(err, errPageDeleted) { // a deleted page means that the ledger changed, so reload
			return s, err
		}
		if err := delay.wait(ctx); err != nil {
			return s, err
		}
	}
}

// readDocuments reads the partitions' ledgers in the given order, and returns them with a snapshot that has no rows
// yet.
func (g *groupStorage) readDocuments(ctx context.Context, q *delivery.Query, partitions []int) (s delivery.Snapshot, documents []*ledgerDocument, err error) {
	documents, err = g.readLedgers(ctx, g.group, partitions, q.Notes...)
	if err != nil || !q.WithConfig {
		return s, documents, err
	}
	s.Config, err = g.currentConfig(ctx, documents)
	if err != nil {
		return s, nil, err
	}
	s.Now, err = g.now(ctx)
	return s, documents, err
}

// currentConfig returns the group's configuration. It rereads the group only if a ledger's hash differs from the cached
// configuration, and then puts the new hash into the documents for their next write. That write cannot hide a later
// configuration change, because such a change also gives the ledgers new versions.
func (g *groupStorage) currentConfig(ctx context.Context, documents []*ledgerDocument) (string, error) {
	known := *g.config.Load()
	hash := hashConfig(known)
	if !slices.ContainsFunc(documents, func(d *ledgerDocument) bool { return d.Config != hash }) {
		return known, nil
	}
	latest, err := g.checkGroupExists(ctx, g.group)
	if err != nil {
		return "", err
	}
	config := latest.encodeConfig()
	for _, d := range documents {
		d.Config = hashConfig(config)
	}
	return config, nil
}

func (g *groupStorage) newRow(d *ledgerDocument) delivery.Row {
	s := g.group.stream
	s.noteErased(d.ErasedAt)
	return delivery.Row{
		Partition: d.Partition, Version: d.Version, Cursor: d.Cursor, Encoded: d.Data, First: s.first(d.Partition), Last: s.last(d.Partition), Own: d,
		Notes: d.usableNotes(),
	}
}

// loadAll loads all of the query's ledgers, along with the notes (notes.go) and dead letters that the query asks for.
func (g *groupStorage) loadAll(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	s, documents, err := g.readDocuments(ctx, q, q.Partitions)
	if err == nil && q.WithBounds {
		err = g.readBounds(ctx)
	}
	if err != nil {
		return s, err
	}
	if !q.OnlyReads {
		err := g.removeNeedlessNotes(ctx, documents)
		if err != nil && q.Reopens { // a stale acknowledgement matters only if its event is reopened
			return s, err
		}
	}
	for _, d := range documents {
		row := g.newRow(d)
		if ranges := delivery.RangesIn(q.Dead, d.Partition); len(ranges) > 0 {
			u := newLedgerUpdate(d, nil)
			if err := g.loadDeadLetters(ctx, u, ranges); err != nil {
				return s, err
			}
			row.Dead = u.deadIn(ranges)
		}
		s.Rows = append(s.Rows, row)
	}
	return s, nil
}

// readBounds refreshes where each partition starts and ends, since the cached bounds may predate a trim or a restore.
func (g *groupStorage) readBounds(ctx context.Context) error {
	s := g.group.stream
	if _, err := g.findSameStream(ctx, s.name, s.identity); err != nil {
		return err
	}
	return g.updateLasts(ctx, s)
}
