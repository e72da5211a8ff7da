package mysqlstore

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// sequencePending moves the events that committed transactions have appended to the log. It is safe to repeat, so an interrupted call
// counts as reading.
func (m *mysqlStore) sequencePending(ctx context.Context, s *stream) error {
	const maxSteps = 1000 // transactions may append faster than this moves their events
	for step, more := 0, true; more && step < maxSteps; step++ {
		var dropped []*rheo.Event
		err := m.runTransaction(ctx, readCommitted, func(q *session) (err error) {
			dropped, more, err = s.movePending(ctx, q)
			return err
		})
		if errors.Is(err, rheo.ErrAmbiguous) {
			return storeError(ctx, errors.New(err.Error()), reading) // only the text, because the cause would still be ErrAmbiguous
		}
		if err != nil {
			return err
		}
		m.watcher.wakeStream(s.name)
		if report := m.reportDropped.Load(); report != nil {
			for _, e := range dropped {
				(*report)(ctx, store.DroppedEvent{Stream: s.name, Partition: e.Partition, ID: e.ID, Type: e.Type})
			}
		}
	}
	return nil
}

// maxMoved is the number of pending events that one transaction moves or removes.
const maxMoved = 1000

// movePending moves the oldest pending events. It drops events whose ID the log has with another content.
func (s *stream) movePending(ctx context.Context, q *session) (dropped []*rheo.Event, more bool, err error) {
	last, err := s.lockPartitions(ctx, q, s.allPartitions())
	if err != nil {
		return nil, false, err
	}
	pending, err := queryRows(ctx, q, s.scanEvent, "read-pending", s.id, maxMoved)
	if err != nil || len(pending) == 0 {
		return nil, false, err
	}
	events, arrivals := pointersTo(pending), make([]int64, len(pending))
	for i, e := range events {
		arrivals[i] = e.Sequence // the statement returns it in this column
	}
	known, err := s.readByID(ctx, q, "events-by-id", events)
	if err != nil {
		return nil, false, err
	}
	added, dropped, _ := known.addNew(events) // it is too late to refuse them
	if err := s.extendLocked(ctx, q, added, last); err != nil {
		return nil, false, err
	}
	return dropped, len(pending) == maxMoved, q.removePending(ctx, arrivals)
}

func (q *session) removePending(ctx context.Context, arrivals []int64) error {
	rows := make([]clause, len(arrivals))
	for i, arrival := range arrivals {
		rows[i] = newClause("SELECT $1 AS arrival", arrival)
	}
	_, err := q.exec(ctx, "remove-pending", joinList(" UNION ALL ", rows))
	return err
}

// OnDrop implements [store.DropNotifier].
func (m *mysqlStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	m.reportDropped.Store(&report)
}
