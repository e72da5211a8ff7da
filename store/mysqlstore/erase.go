package mysqlstore

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/waiting"
)

// An erasure removes the content of events and marks them as finished in every group, so that no handler receives them
// and no error message about them remains. One transaction updates the log, the key index, the retained copies, the
// dead letters and the ledgers (each group's progress in a partition).

// Erase implements [rheo.Store].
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
			if err := (&group{id: groups[i].id, stream: s}).finishEvents(ctx, q, &groups[i], r.Ranges); err != nil {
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

// finishEvents marks the events in the ranges as finished, and removes their dead letters through Change.Revived. It
// writes even unchanged ledgers, because on Galera only a write stops other nodes from leasing the events concurrently.
func (g *group) finishEvents(ctx context.Context, q *session, row *groupRow, ranges map[int][]store.Range) error {
	if len(ranges) == 0 {
		return nil
	}
	query := &delivery.Query{Partitions: slices.Sorted(maps.Keys(ranges))}
	return g.changeLocked(ctx, q, query, func(ctx context.Context, s delivery.Snapshot) (*delivery.Write, error) {
		w := &delivery.Write{Ordered: row.config.Ordering == rheo.OrderingPartition}
		for _, r := range s.Rows {
			c, err := delivery.NewChange(r)
			if err != nil {
				return nil, err
			}
			if c.Waiting, _, err = waiting.Finish(ctx, c.Ledger, waitingRows{q}, storeparts.LedgerRanges(ranges[c.Partition])); err != nil {
				return nil, err
			}
			c.Revived = ranges[c.Partition]
			w.Changes = append(w.Changes, c)
		}
		return w, nil
	})
}
