package mysqlstore

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Repair implements [rheo.Store]. It changes all partitions in one transaction, or none of them.
func (m *mysqlStore) Repair(ctx context.Context, r store.RepairRequest) (count int64, err error) {
	g, err := m.readGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return 0, err
	}
	err = m.changeGroup(ctx, g, storekit.RepairPartitions(r, g.stream.partitions), func(q *session, updates []*ledgerUpdate) (err error) {
		count, err = g.repairLedgers(ctx, q, r, updates)
		return err
	})
	if err != nil {
		return 0, err
	}
	return count, nil
}

// changeGroup changes ledgers while the stream is locked, so that Trim does not remove an event that the group needs again.
func (m *mysqlStore) changeGroup(ctx context.Context, g *group, partitions []int, change ledgerChange) error {
	return m.changeStream(ctx, g.stream, func(q *session) error {
		_, err := g.changeLocked(ctx, q, partitions, change)
		return err
	})
}

func (g *group) repairLedgers(ctx context.Context, q *session, r store.RepairRequest, updates []*ledgerUpdate) (count int64, err error) {
	_, last, err := g.stream.readPartitions(ctx, q)
	if err != nil {
		return 0, err
	}
	selected, removed := make(map[int][]store.Range), make(map[int][]store.Range)
	for _, u := range updates {
		selected[u.partition] = storekit.RepairRanges(r, u.partition)
	}
	if storekit.ConcernsDeadLetters(r.Action) {
		dead, err := queryInRanges(ctx, q, scanPlace, "dead-letters-in", g.id, selected)
		if err != nil {
			return 0, err
		}
		selected = rangesOf(dead)
	}
	for _, u := range updates {
		repaired, err := storekit.Repair(u.ledger, r.Action, selected[u.partition], last[u.partition])
		if err != nil {
			return 0, err
		}
		u.isChanged, u.dead, removed[u.partition] = repaired.Count > 0, repaired.Dead, repaired.Removed
		count += repaired.Count
	}
	_, err = q.execInRanges(ctx, "remove-dead-letters", g.id, removed)
	return count, err
}

// Seek implements [rheo.Store].
func (m *mysqlStore) Seek(ctx context.Context, stream, name string, after []int64) error {
	g, err := m.readGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	return m.changeGroup(ctx, g, g.stream.allPartitions(), func(q *session, updates []*ledgerUpdate) error {
		cursors, err := g.stream.findCursors(ctx, q, after)
		if err != nil {
			return err
		}
		later := make(map[int][]store.Range)
		for _, u := range updates {
			u.ledger, u.isChanged = ledger.New(cursors[u.partition]), true
			later[u.partition] = []store.Range{{From: cursors[u.partition] + 1, To: math.MaxInt64}}
		}
		_, err = q.execInRanges(ctx, "remove-dead-letters", g.id, later)
		return err
	})
}
