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

// The rules of fetching and settling are in package delivery, which all stores share. This file connects the store with
// that package, and loads ledgers for it. delivery_due.go loads them for a fetch, delivery_swap.go writes them, and
// delivery_events.go reads the events.
//
// MongoDB cannot check the group's document in the write of a ledger. So each ledger has a hash of the group's configuration, and whoever changes the
// configuration resets that hash. A change here must keep the check in currentConfig, or processes go on with an old filter or ordering.
//
// None of these calls may join a transaction that the caller's context carries, so each begins with withoutSession or begin.

// groupStorage is a [delivery.Swapper]. The field Own of its rows is the *ledgerDocument.
type groupStorage struct {
	*mongoStore
	group    *group                 // only for what never changes
	config   atomic.Pointer[string] // as it was read last
	isShared atomic.Bool            // the last fetch that found events has met other processes
	delivery *delivery.Group

	eventsPerCommit atomic.Int64 // the mean of the commits that the last Select has read
}

func (m *mongoStore) newStorage(g *group) *groupStorage {
	s := &groupStorage{mongoStore: m, group: g}
	s.delivery = m.NewGroup(s, delivery.Options{
		Name: g.name, ID: g.identity, Partitions: g.plan.Partitions, Config: g.encodeConfig(), LateKeys: true, Clock: m.options.Clock,
	})
	return s
}

// encodeConfig returns what deliveries need. It leaves out the revision, so that releases without one arrive at the same hash.
func (g *group) encodeConfig() string {
	config := g.config.GroupConfig
	config.Revision = 0
	return g.config.AddAnnounced(delivery.EncodeConfig(config, storekit.Pause{}))
}

// hashConfig returns the value for ledgerDocument.Config. It is never 0, which stands for a reset hash.
func hashConfig(encoded string) int64 {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(encoded)) // a hash takes everything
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
		if !errors.Is(err, errPageDeleted) { // another process has changed the ledger, and deleted a page of its dead letters
			return s, err
		}
		if err := delay.wait(ctx); err != nil {
			return s, err
		}
	}
}

// readDocuments reads the ledgers of the partitions, in this order, and what a snapshot has besides its rows.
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

// currentConfig returns the configuration of the group. It reads the group again only if a ledger has another hash, and then gives the documents the
// new hash, which their next write stores. That is safe: if the group changes again, so does the version of the ledger.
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

// loadAll loads each ledger of a query, with the notes of transactions (notes.go) and the dead letters that it asks for.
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
		if err != nil && q.Reopens { // an old note would finish a reopened event; otherwise it does no harm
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

// readBounds asks where each partition begins and ends. What the process knows of that may be from before a trim or a restore.
func (g *groupStorage) readBounds(ctx context.Context) error {
	s := g.group.stream
	if _, err := g.findSameStream(ctx, s.name, s.identity); err != nil {
		return err
	}
	return g.updateLasts(ctx, s)
}
