package mysqlstore

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Erase implements [rheo.Store]. It changes the events and the ledgers of all groups in one transaction.
func (m *mysqlStore) Erase(ctx context.Context, r store.EraseRequest) (erased int64, err error) {
	s, err := m.readSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return 0, err
	}
	err = m.changeStream(ctx, s, func(q *session) error {
		groups, err := queryRows(ctx, q, scanGroup, "list-groups", s.id)
		if err != nil {
			return err
		}
		for i := range groups {
			if err := s.newGroup("", &groups[i]).finishEvents(ctx, q, r.Ranges); err != nil {
				return err
			}
		}
		if _, err := q.execInRanges(ctx, "remove-keys", s.id, r.Ranges); err != nil {
			return err
		}
		inLog, err := q.execInRanges(ctx, "erase-events", s.id, r.Ranges)
		if err != nil {
			return err
		}
		kept, err := q.execInRanges(ctx, "remove-kept", s.id, r.Ranges)
		erased = inLog + kept
		return err
	})
	if err != nil {
		return 0, err
	}
	return erased, nil
}

// finishEvents ends the events in the ranges, and removes their dead letters.
func (g *group) finishEvents(ctx context.Context, q *session, ranges map[int][]store.Range) error {
	_, err := g.changeLocked(ctx, q, slices.Sorted(maps.Keys(ranges)), func(q *session, updates []*ledgerUpdate) error {
		for _, u := range updates {
			u.ledger.Finish(storekit.LedgerRanges(ranges[u.partition]))
			u.isChanged = true // on Galera, only a write keeps other nodes from leasing the events meanwhile
		}
		_, err := q.execInRanges(ctx, "remove-dead-letters", g.id, ranges)
		return err
	})
	return err
}
