package mysqlstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// A due event must leave the table of scheduled events and enter the log in one transaction, or a crash would lose or
// double it. So it is an ordinary append with two more steps: check that the events still wait, and remove them.

const skipLocked = "FOR UPDATE SKIP LOCKED"

// AppendScheduled implements [rheo.Scheduler]. It is an append that also removes the events, and fails unless all of them still wait. Then it
// begins again with the events that still wait. The locks of the partitions make two calls run one after the other.
func (m *mysqlStore) AppendScheduled(ctx context.Context, name string, events []rheo.ScheduledEvent) (int, error) {
	s, err := m.readStream(ctx, name)
	if err == nil {
		err = s.mover.MoveAll(ctx) // the events of committed transactions come first
	}
	if err != nil {
		return 0, err
	}
	for len(events) > 0 {
		c := &appendCall{events: pointersTo(storekit.EventsOf(events))}
		for some := range slices.Chunk(events, maxListed) {
			names := tableOfNames(some)
			c.steps = append(c.steps,
				newCheck(m.newStatement("scheduled-among", s.id, names, newClause(skipLocked)), len(some), errTakenMeanwhile),
				step{statement: m.newStatement("remove-scheduled", s.id, names)})
		}
		err := m.appendMissing(ctx, s, c)
		if err == nil {
			m.watcher.wakeStream(name)
			return len(events), nil
		}
		if !errors.Is(err, errTakenMeanwhile) {
			return 0, err
		}
		events, err = m.findFree(ctx, s, events)
		if err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// findFree returns those of the events that still wait. If all do, an open transaction has changed some, and findFree leaves these out. To tell
// such a transaction from another call of AppendScheduled, it needs the locks of the partitions.
func (m *mysqlStore) findFree(ctx context.Context, s *stream, events []rheo.ScheduledEvent) ([]rheo.ScheduledEvent, error) {
	find := func(option string) step {
		among := m.newStatement("scheduled-among", s.id, tableOfNames(events), newClause(option))
		return step{statement: m.newStatement("still-scheduled", among), isQuery: true}
	}
	indexes, err := m.pool.runSteps(ctx, []step{find("")})
	if err == nil && len(indexes) == len(events) {
		lock := m.newLock(s, partitionsOf(pointersTo(storekit.EventsOf(events))), "")
		indexes, err = m.runScript(ctx, script{level: readCommitted, steps: []step{lock, find(skipLocked)}})
	}
	slices.Sort(indexes)
	free := make([]rheo.ScheduledEvent, len(indexes))
	for i, index := range indexes {
		free[i] = events[index]
	}
	return free, err
}
