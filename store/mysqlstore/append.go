package mysqlstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// appendCall is one call of Append.
type appendCall struct {
	events   []*rheo.Event // copies, because the append may go on after the context of the caller has ended
	expected map[int]int64
	stored   eventsByID // the result; calls that run together share it
}

// Append implements [rheo.Store]. Calls that arrive together share a transaction.
func (m *mysqlStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	copies, size := make([]rheo.Event, len(events)), storekit.Size{Events: len(events)}
	for i := range events {
		copies[i] = storekit.CloneEvent(&events[i])
		size.Bytes += eventSize(&events[i])
	}
	call := &appendCall{events: pointersTo(copies), expected: r.Expected}
	err = m.withStream(ctx, r.Stream, func(s *stream) (err error) {
		switch {
		case storekit.CheckPartitions(r.Partitions, s.partitions) != nil:
			err = storekit.ErrNoStream
		case len(events) == 0:
		case len(r.Expected) > 0:
			err = m.appendCalls(ctx, s, []*appendCall{call})
		default:
			_, err = s.combinerFor(call.events).Do(ctx, call, size)
		}
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	m.watcher.wakeStream(r.Stream)
	stored = slices.Clone(events)
	for i, e := range call.events {
		if first := call.stored[uniqueIDOf(e)]; first == e {
			stored[i].Sequence = e.Sequence
		} else {
			stored[i] = storekit.CloneEvent(first)
			duplicates++
		}
	}
	if duplicates > 0 && duplicates == len(events) { // the transaction may have written nothing
		if err := m.Confirm(ctx, r.Stream); err != nil {
			return nil, 0, err
		}
	}
	return stored, duplicates, nil
}

func (m *mysqlStore) newCombiner(s *stream) *storekit.Combiner[*appendCall] {
	return &storekit.Combiner[*appendCall]{
		Life: &m.life,
		Run:  func(ctx context.Context, calls []*appendCall) error { return m.appendCalls(ctx, s, calls) },
	}
}

// combinerFor returns the combiner for these events. Large appends to different partitions run at the same time.
func (s *stream) combinerFor(events []*rheo.Event) *storekit.Combiner[*appendCall] {
	const large = 32
	if len(events) >= large {
		if partitions := partitionsOf(events); len(partitions) == 1 && partitions[0] < s.partitions {
			return s.largeAppends[partitions[0]]
		}
	}
	return s.appends
}

// appendCalls appends the events of all calls in one transaction. Only a call that runs alone can expect sequences.
func (m *mysqlStore) appendCalls(ctx context.Context, s *stream, calls []*appendCall) error {
	all := &appendCall{expected: calls[0].expected}
	for _, c := range calls {
		all.events = append(all.events, c.events...)
	}
	if err := m.writeAfterPending(ctx, s, all); err != nil {
		return err
	}
	for _, c := range calls {
		c.stored = all.stored
	}
	for _, e := range all.events {
		if all.stored[uniqueIDOf(e)] == e {
			s.appended[e.Partition].Store(e.Sequence)
		}
	}
	return nil
}

// repeats is the number of appends that expect pending events or duplicates after one has met some. A program often goes on as it began.
const repeats = 32

// writeAfterPending adds the events to the log, after those of all transactions that have committed before.
func (m *mysqlStore) writeAfterPending(ctx context.Context, s *stream, c *appendCall) error {
	if s.movePendingFirst.Add(-1) < 0 {
		look := m.lookForPending(ctx, s)
		if err := m.writeCall(ctx, s, c, look); look() == nil {
			return err
		}
		s.movePendingFirst.Store(repeats)
	}
	if err := s.mover.MoveAll(ctx); err != nil {
		return err
	}
	return m.writeCall(ctx, s, c, func() error { return nil })
}

// writeCall adds the events to the log. It commits only if mayCommit returns nil.
func (m *mysqlStore) writeCall(ctx context.Context, s *stream, c *appendCall, mayCommit func() error) error {
	run := func(write func(context.Context, *session, *appendCall) error) error {
		return m.runTransaction(ctx, anyLevel, func(q *session) error {
			if err := write(ctx, q, c); err != nil {
				return err
			}
			return mayCommit()
		})
	}
	if len(c.expected) == 0 && s.checkDuplicatesFirst.Add(-1) < 0 {
		if err := run(s.appendNew); errorCode(err) != codeDuplicate {
			return err
		}
		s.checkDuplicatesFirst.Store(repeats)
	}
	return run(s.appendAfterCheck)
}

// appendNew assumes that the log has none of the IDs. Otherwise its unique index refuses the events.
func (s *stream) appendNew(ctx context.Context, q *session, c *appendCall) error {
	c.stored = make(eventsByID, len(c.events))
	added, _, err := c.stored.addNew(c.events)
	if err != nil {
		return err
	}
	partitions := partitionsOf(added)
	if len(partitions) == 1 {
		return s.extendPartition(ctx, q, added)
	}
	last, err := s.lockPartitions(ctx, q, "lock-partitions", partitions)
	if err != nil {
		return err
	}
	return s.extendLocked(ctx, q, added, last)
}

// appendAfterCheck locks the partitions, and finds out which events they have.
func (s *stream) appendAfterCheck(ctx context.Context, q *session, c *appendCall) error {
	last, err := s.lockPartitions(ctx, q, "lock-partitions", partitionsOf(c.events))
	if err != nil {
		return err
	}
	if c.stored, err = s.readByID(ctx, q, "events-by-id", c.events); err != nil {
		return err
	}
	added, _, err := c.stored.addNew(c.events)
	if err != nil {
		return err
	}
	for _, partition := range partitionsOf(added) {
		if want, ok := c.expected[partition]; ok && want != last[partition] {
			return storekit.UnexpectedLast(partition, want, last[partition])
		}
	}
	return s.extendLocked(ctx, q, added, last)
}

// extendPartition gives sequences to events of one partition, and inserts them. It needs one round trip less than a lock and extendLocked.
func (s *stream) extendPartition(ctx context.Context, q *session, events []*rheo.Event) error {
	result, err := q.execStatement(ctx, q.store.newStatement("reserve-sequences", s.id, events[0].Partition, len(events)))
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); err != nil || n == 0 {
		return cmp.Or(err, storekit.ErrNoStream)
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

// extendLocked gives sequences to events, and inserts them. Last is the result of lockPartitions.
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

// writeLog inserts events that have their sequences, and their keys if the stream has IndexKeys.
func (s *stream) writeLog(ctx context.Context, q *session, events []*rheo.Event) error {
	if err := s.insertEvents(ctx, q, "insert-events", events); err != nil || !s.indexKeys {
		return err
	}
	var rows []clause
	for _, e := range events {
		if e.Key != "" {
			rows = append(rows, newRow(s.id, e.Partition, e.Sequence, e.Key))
		}
	}
	return q.insertRows(ctx, "insert-keys", rows, store.MaxKeyBytes)
}
