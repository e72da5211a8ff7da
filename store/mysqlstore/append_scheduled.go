package mysqlstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A due event must leave the scheduled table and enter the log in one transaction, or a crash would lose or duplicate
// it. The move is an ordinary append with two extra steps, which check that the events are still scheduled and then
// delete them.

const skipLocked = "FOR UPDATE SKIP LOCKED"

// AppendScheduled implements [rheo.Scheduler]. If some events are no longer scheduled, the transaction fails and is
// retried with the rest. The partition locks serialize concurrent calls.
func (m *mysqlStore) AppendScheduled(ctx context.Context, name string, events []rheo.ScheduledEvent) (int, error) {
	s, err := m.readStream(ctx, name)
	if err == nil {
		err = s.mover.MoveAll(ctx) // events of committed transactions come first
	}
	if err != nil {
		return 0, err
	}
	for len(events) > 0 {
		c := &appendCall{events: pointersTo(storeparts.EventsOf(events))}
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

// findFree returns the events that are still scheduled, after an attempt to append them has failed. If all of them
// still appear to be, some must be locked by an open transaction, and findFree leaves those out. It locks the
// partitions first so as not to mistake a concurrent AppendScheduled for such a transaction.
func (m *mysqlStore) findFree(ctx context.Context, s *stream, events []rheo.ScheduledEvent) ([]rheo.ScheduledEvent, error) {
	find := func(option string) step {
		among := m.newStatement("scheduled-among", s.id, tableOfNames(events), newClause(option))
		return step{statement: m.newStatement("still-scheduled", among), isQuery: true}
	}
	indexes, err := m.pool.runSteps(ctx, []step{find("")})
	if err == nil && len(indexes) == len(events) {
		lock := m.newLock(s, partitionsOf(pointersTo(storeparts.EventsOf(events))), "")
		indexes, err = m.runScript(ctx, script{level: readCommitted, steps: []step{lock, find(skipLocked)}})
	}
	slices.Sort(indexes)
	free := make([]rheo.ScheduledEvent, len(indexes))
	for i, index := range indexes {
		free[i] = events[index]
	}
	return free, err
}
