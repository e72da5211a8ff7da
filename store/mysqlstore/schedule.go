package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Scheduled events have their own table, which is unique by stream, key and name, so scheduling a name again replaces
// its row. The txStore methods run in the user's transaction. append_scheduled.go moves due events into the log.

// readScheduleStream bypasses the stream cache, because a statement on the scheduled table wouldn't reveal that the
// stream has been deleted.
func (q *session) readScheduleStream(ctx context.Context, r store.ScheduleRequest) (*stream, error) {
	row, err := q.readStreamRow(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	return &stream{id: row.id, name: r.Stream}, storeparts.CheckPartitions(r.Partitions, row.config.Partitions)
}

// Schedule implements [rheo.Scheduler].
func (m *mysqlStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	return m.runTransaction(ctx, anyLevel, func(q *session) error { return q.insertScheduled(ctx, r, events) })
}

// Schedule implements [rheo.Scheduler].
func (t *txStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	if err := t.checkOpen(ctx); err != nil {
		return err
	}
	return t.tx.insertScheduled(ctx, r, events)
}

func (q *session) insertScheduled(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	s, err := q.readScheduleStream(ctx, r)
	if err != nil {
		return err
	}
	for some := range splitBySize(events, func(e rheo.ScheduledEvent) int { return eventSize(&e.Event) + len(e.Name) }) {
		rows := make([]clause, len(some))
		for i := range some {
			e := &some[i]
			rows[i] = newRow(s.id, private(e.Key), private(e.Name), e.At.UnixMicro(), &e.Version, storeparts.ScheduledBytes(e),
				e.Partition, e.Timestamp.UnixMicro(), &e.ID, &e.Type, encodeMetadata(&e.Event), private(e.Payload))
		}
		if _, err := q.exec(ctx, "schedule", commaList(rows)); err != nil {
			return err
		}
	}
	return nil
}

// tableOfNames returns a derived table with each event's index, key, name and version.
func tableOfNames(events []rheo.ScheduledEvent) list {
	rows := make([]clause, len(events))
	for i := range events {
		e := &events[i]
		rows[i] = newClause("SELECT $1 AS number, $2 AS event_key, $3 AS name, $4 AS version", i, private(e.Key), private(e.Name), &e.Version)
	}
	return uniteRows(rows)
}

// takeScheduled deletes the events that are still scheduled, and returns them with their IDs. It waits for any open
// transaction that has changed one of them.
func (s *stream) takeScheduled(ctx context.Context, q *session, events []rheo.ScheduledEvent) (taken []rheo.ScheduledEvent, err error) {
	type row struct {
		index       int
		id, version string
	}
	scan := func(rows *sql.Rows, r *row) error { return rows.Scan(&r.index, &r.id, &r.version) }
	for some := range slices.Chunk(events, maxListed) {
		rows, err := queryRows(ctx, q, scan, "lock-scheduled", s.id, tableOfNames(some))
		if err != nil {
			return nil, err
		}
		slices.SortFunc(rows, func(a, b row) int { return cmp.Compare(a.index, b.index) })
		before := len(taken)
		for _, r := range rows {
			if e := some[r.index]; e.Version == "" || e.Version == r.version || r.id == "" { // see idsOf
				e.ID = r.id
				taken = append(taken, e)
			}
		}
		if len(taken) == before {
			continue
		}
		if _, err := q.exec(ctx, "remove-scheduled", s.id, tableOfNames(taken[before:])); err != nil {
			return nil, err
		}
	}
	return taken, nil
}

// Unschedule implements [rheo.Scheduler].
func (m *mysqlStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) ([]string, error) {
	s, err := m.pool.readScheduleStream(ctx, r)
	if err != nil {
		return nil, err
	}
	var taken []rheo.ScheduledEvent
	err = m.runTransaction(ctx, readCommitted, func(q *session) (err error) {
		taken, err = s.takeScheduled(ctx, q, events)
		return err
	})
	if err != nil {
		return nil, err
	}
	return idsOf(taken), nil
}

// Unschedule implements [rheo.Scheduler].
func (t *txStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) ([]string, error) {
	if err := t.checkOpen(ctx); err != nil {
		return nil, err
	}
	s, err := t.tx.readScheduleStream(ctx, r)
	for i := 0; i < len(events) && err == nil; i++ {
		_, err = t.tx.exec(ctx, "reserve-name", s.id, private(events[i].Key), private(events[i].Name))
	}
	if err != nil {
		return nil, err
	}
	taken, err := s.takeScheduled(ctx, t.tx, events)
	return idsOf(taken), err
}

// idsOf skips the placeholder rows of reserve-name, which have no ID.
func idsOf(events []rheo.ScheduledEvent) (ids []string) {
	for i := range events {
		if events[i].ID != "" {
			ids = append(ids, events[i].ID)
		}
	}
	return ids
}

// Scheduled implements [rheo.Scheduler]. It first reads the events' sizes from the index to learn how many fit on the
// page.
func (m *mysqlStore) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	s, err := m.pool.readScheduleStream(ctx, store.ScheduleRequest{Stream: r.Stream})
	if err != nil {
		return nil, err
	}
	between := func(limit int) clause {
		return m.newStatement("scheduled-between", s.id, r.AfterTime.UnixMicro(), r.AfterVersion, r.Until.UnixMicro(), limit)
	}
	sizes, err := queryRows(ctx, m.pool, scanNumber, "scheduled-sizes", between(r.Limit))
	if err != nil || len(sizes) == 0 {
		return nil, err
	}
	limit := 0
	for bytes := 0; limit < len(sizes) && bytes < r.Bytes; limit++ {
		bytes += int(sizes[limit])
	}
	return queryRows(ctx, m.pool, func(rows *sql.Rows, e *rheo.ScheduledEvent) error {
		var due int64
		err := s.scanEventAnd(rows, &e.Event, &e.Name, &due, &e.Version)
		e.At = time.UnixMicro(due).UTC()
		return err
	}, "scheduled", between(limit))
}

// NextScheduled implements [rheo.Scheduler].
func (m *mysqlStore) NextScheduled(ctx context.Context, streams []string) (next map[string]time.Time, now time.Time, err error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, now, err
	}
	next = make(map[string]time.Time)
	_, err = queryRows(ctx, m.pool, func(rows *sql.Rows, name *string) error {
		var due sql.NullInt64
		err := rows.Scan(name, &due)
		if due.Valid {
			next[*name] = time.UnixMicro(due.Int64).UTC()
		}
		return err
		// The empty name keeps the IN list from being empty, which SQL doesn't allow.
	}, "next-scheduled", commaList(append([]string{""}, streams...)), m.nowInSQL())
	now = next[""]
	delete(next, "")
	return next, now, err
}

// CountScheduled implements [rheo.Scheduler].
func (m *mysqlStore) CountScheduled(ctx context.Context, name string) (int64, error) {
	s, err := m.pool.readScheduleStream(ctx, store.ScheduleRequest{Stream: name})
	if err != nil {
		return 0, err
	}
	counts, err := queryRows(ctx, m.pool, scanNumber, "count-scheduled", s.id)
	if err != nil {
		return 0, err
	}
	return counts[0], nil
}

// FindIDs implements [rheo.Scheduler].
func (m *mysqlStore) FindIDs(ctx context.Context, name string, ids map[int][]string) ([]rheo.Event, error) {
	return m.pool.findIDs(ctx, name, ids)
}

// FindIDs implements [rheo.Scheduler].
func (t *txStore) FindIDs(ctx context.Context, name string, ids map[int][]string) ([]rheo.Event, error) {
	return t.tx.findIDs(ctx, name, ids)
}

func (q *session) findIDs(ctx context.Context, name string, ids map[int][]string) (found []rheo.Event, err error) {
	s, err := q.readScheduleStream(ctx, store.ScheduleRequest{Stream: name})
	if err != nil {
		return nil, err
	}
	var wanted []*rheo.Event
	for partition, list := range ids {
		for _, id := range list {
			wanted = append(wanted, &rheo.Event{Partition: partition, ID: id})
		}
	}
	known, err := s.readByID(ctx, q, "events-and-staged-by-id", wanted)
	for _, e := range wanted {
		if first := known[uniqueIDOf(e)]; first != nil {
			first.Sequence = cmp.Or(first.Sequence, -1) // an event that isn't in the log yet has no sequence
			found = append(found, *first)
		}
	}
	return found, err
}
