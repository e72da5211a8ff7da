package mysqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// New events are written to the log in one of two ways. writeAtOnce sends the whole transaction in one round trip, as a
// script, so that the partition lock isn't held across the network. The server then has to assign the sequence numbers:
// it saves the partition's last sequence in a variable, and inserts the events at that value + 1, + 2 and so on.
// writeOneByOne serves pools that don't accept scripts, and some large appends (see chooseForm).
//
// Events from users' transactions take a third path, listMoves, which must fill the same tables and columns.

// maxScriptBytes limits the size of the events in one script, because sending them takes six times as much memory.
const maxScriptBytes = 7 << 20

// writeAtOnce locks the partitions, inserts the added events and commits, all in one round trip.
func (s *stream) writeAtOnce(ctx context.Context, q *session, form scriptForm, c *appendCall, added []*rheo.Event) error {
	m := q.store
	sc := script{level: c.level()}
	if c.failsIfStaged {
		sc.before = []step{newCheck(m.newStatement("any-staged", s.id), 0, errStagedFirst)}
	}
	first := append([]step{m.newLock(s, partitionsOf(c.events), "")}, m.listChecks(s, c, added)...)
	if len(added) == 0 {
		sc.steps = first
		_, err := q.runScript(ctx, form, sc)
		return err
	}
	partitions := partitionsOf(added)
	readLasts := step{statement: m.newStatement("lasts", s.id, commaList(partitions)), isQuery: true}
	var lasts []int64
	err := errTooLarge
	if totalSize(added) <= maxScriptBytes {
		sc.steps = slices.Concat(first, m.listInserts(s, added), []step{readLasts})
		lasts, err = q.runScript(ctx, form, sc)
	}
	if errors.Is(err, errTooLarge) {
		err = q.runTransaction(ctx, readCommitted, func() error {
			staged, err := q.stageEvents(ctx, added)
			if err != nil {
				return err
			}
			sc.steps = slices.Concat(first, m.listMoves(s, staged, staged), []step{readLasts})
			lasts, err = q.runScript(ctx, form, sc)
			return err
		})
	}
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(added) {
		i, _ := slices.BinarySearch(partitions, e.Partition)
		e.Sequence = lasts[i]
		lasts[i]--
	}
	return nil
}

// level avoids gap locks if the call has extra steps, because those may search for rows that no longer exist.
func (c *appendCall) level() isolation {
	if len(c.steps) > 0 {
		return readCommitted
	}
	return anyLevel
}

// newLock returns a step that locks the partitions against other appends. The option is empty or SKIP LOCKED. With SKIP
// LOCKED, ErrNoStream can also mean that another transaction holds the lock.
func (m *mysqlStore) newLock(s *stream, partitions []int, option string) step {
	return newCheck(m.newStatement("locked-partitions", s.id, commaList(partitions), newClause(option)), len(partitions), storeparts.ErrNoStream)
}

func (m *mysqlStore) listChecks(s *stream, c *appendCall, added []*rheo.Event) []step {
	steps := slices.Clone(c.steps)
	if len(c.request.Expected) == 0 {
		return steps
	}
	for _, partition := range partitionsOf(added) {
		if want, isExpected := c.request.Expected[partition]; isExpected {
			failure := fmt.Errorf("%w: %w: the last event of partition %d does not have the sequence %d", rheo.ErrConflict, store.ErrOtherLast, partition, want)
			steps = append(steps, newCheck(m.newStatement("partition-as-expected", s.id, partition, want, private(c.request.OnlyKey)), 1, failure))
		}
	}
	return steps
}

// listInserts returns the steps that add events to locked partitions. The client doesn't know where the partitions end,
// so the script keeps their last sequences in session variables.
func (m *mysqlStore) listInserts(s *stream, events []*rheo.Event) []step {
	partitions := partitionsOf(events)
	lasts := make([]clause, len(partitions))
	variables := make([]clause, len(partitions))
	for i, partition := range partitions {
		lasts[i] = m.newStatement("last-of", partition)
		variables[i] = newClause("@rheo_last_" + strconv.Itoa(i))
	}
	counts := make(map[int]int)
	rows := make([]clause, len(events))
	var keys []clause
	for i, e := range events {
		counts[e.Partition]++
		at, _ := slices.BinarySearch(partitions, e.Partition)
		sequence := newClause("$1+$2", variables[at], counts[e.Partition])
		rows[i] = s.newEventRow(e, sequence)
		if s.indexKeys && e.Key != "" {
			keys = append(keys, newRow(s.id, e.Partition, sequence, private(e.Key)))
		}
	}
	steps := []step{
		{statement: m.newStatement("note-lasts", s.id, commaList(partitions), commaList(lasts), commaList(variables))},
		{statement: m.newStatement("insert-events", commaList(rows))},
	}
	if len(keys) > 0 {
		steps = append(steps, step{statement: m.newStatement("insert-keys", commaList(keys))})
	}
	return append(steps, m.newExtension(s, counts))
}

// newExtension returns a step that raises each partition's last sequence by its count.
func (m *mysqlStore) newExtension(s *stream, counts map[int]int) step {
	partitions := slices.Sorted(maps.Keys(counts))
	count := byPartition(partitions, func(i int) any { return counts[partitions[i]] })
	return step{statement: m.newStatement("add-to-last", s.id, commaList(partitions), count)}
}

// stageEvents uploads events that are too large for a script to the staging table, which needs no partition lock. The
// same transaction moves them into the log, so no other process sees them there.
func (q *session) stageEvents(ctx context.Context, events []*rheo.Event) ([]stagedRow, error) {
	for _, e := range events {
		e.Sequence = 0
	}
	unused := &stream{id: storeparts.RandomVersion()}
	if err := unused.insertEvents(ctx, q, "insert-staged", events); err != nil {
		return nil, err
	}
	return queryRows(ctx, q, scanStagedRow, "all-staged", unused.id)
}

// writeOneByOne does the work of writeAtOnce with a round trip per statement. It needs fewer statements than a script,
// because it can read their results. It commits only if mayCommit returns nil.
func (s *stream) writeOneByOne(ctx context.Context, q *session, c *appendCall, added []*rheo.Event, mayCommit func() error) error {
	partitions := partitionsOf(c.events)
	checks := q.store.listChecks(s, c, added)
	write := func() error {
		if len(partitions) == 1 && len(checks) == 0 {
			return s.extendPartition(ctx, q, added)
		}
		last, err := s.lockPartitions(ctx, q, partitions)
		if err != nil {
			return err
		}
		if _, err := q.runSteps(ctx, checks); err != nil {
			return err
		}
		return s.extendLocked(ctx, q, added, last)
	}
	return q.runTransaction(ctx, c.level(), func() error {
		if err := write(); err != nil {
			return err
		}
		return mayCommit()
	})
}

// extendPartition numbers and inserts events that all belong to one partition. It saves a round trip by locking the
// partition and reserving the sequences in one statement.
func (s *stream) extendPartition(ctx context.Context, q *session, events []*rheo.Event) error {
	result, err := q.execStatement(ctx, q.store.newStatement("reserve-sequences", s.id, events[0].Partition, len(events)))
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); err != nil || n == 0 {
		return cmp.Or(err, storeparts.ErrNoStream)
	}
	last, err := result.LastInsertId()
	if err != nil {
		return err
	}
	for i, e := range events {
		e.Sequence = last - int64(len(events)-1-i)
	}
	return s.writeLog(ctx, q, events)
}

// extendLocked numbers and inserts events, continuing from the last sequences that lockPartitions returned.
func (s *stream) extendLocked(ctx context.Context, q *session, events []*rheo.Event, last map[int]int64) error {
	if len(events) == 0 {
		return nil
	}
	for _, e := range events {
		last[e.Partition]++
		e.Sequence = last[e.Partition]
	}
	if err := s.writeLog(ctx, q, events); err != nil {
		return err
	}
	partitions := partitionsOf(events)
	_, err := q.exec(ctx, "set-last", s.id, commaList(partitions), byPartition(partitions, func(i int) any { return last[partitions[i]] }))
	return err
}

func (s *stream) writeLog(ctx context.Context, q *session, events []*rheo.Event) error {
	if err := s.insertEvents(ctx, q, "insert-events", events); err != nil || !s.indexKeys {
		return err
	}
	var rows []clause
	for _, e := range events {
		if e.Key != "" {
			rows = append(rows, newRow(s.id, e.Partition, e.Sequence, private(e.Key)))
		}
	}
	return q.insertRows(ctx, "insert-keys", rows, store.MaxKeyBytes)
}
