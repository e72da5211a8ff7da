package pgstore

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Scheduled events have their own table. Scheduling and cancelling must work both on the store's pool and in the user's
// transaction, with any driver. Each operation is therefore one call to an SQL function that takes and returns JSON,
// and only the way of sending the call differs.

// scheduledRow is an event in the form that the SQL functions schedule, unschedule and find_ids take. Each reads only
// the fields that it needs.
type scheduledRow struct {
	Due       time.Time         `json:"due,omitzero"`
	Timestamp time.Time         `json:"ts,omitzero"`
	Partition int               `json:"partition"`
	Version   string            `json:"version"`
	Name      string            `json:"name,omitempty"`
	ID        string            `json:"id,omitempty"`
	Key       string            `json:"key"`
	Type      string            `json:"type"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Payload   string            `json:"payload,omitempty"`
}

// functionCalls calls the scheduling functions, either in the user's transaction or on the pool.
type functionCalls struct {
	store *pgStore
	// call returns the statement's result, or nil if the stream doesn't exist.
	call func(ctx context.Context, does intent, statement string, parameters ...any) (*string, error)
}

func (p *pgStore) callFunction(ctx context.Context, does intent, statement string, parameters ...any) (result *string, err error) {
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	err = p.pool.roundTrip(ctx, does, func(batch *pgx.Batch) {
		batch.Queue(statement, parameters...).QueryRow(scanRow(new(bool), &result))
	})
	return result, err
}

func (t *txStore) callFunction(ctx context.Context, _ intent, statement string, parameters ...any) (result *string, err error) {
	err = t.runQuery(ctx, statement, func(row row) error { return row.Scan(&result) }, parameters...)
	return result, err
}

// callWithRows runs a statement and decodes its JSON result. The statement takes the stream's name, its expected number
// of partitions (or 0) and the rows as JSON, and returns no row if there is no such stream.
func callWithRows[T any](
	ctx context.Context, c functionCalls, does intent, statement string, r store.ScheduleRequest, rows []scheduledRow,
) (result []T, err error) {
	text, err := c.call(ctx, does, statement, r.Stream, r.Partitions, string(rheo.JSON(rows)))
	if err != nil {
		return nil, err
	}
	if text == nil {
		return nil, storeparts.ErrNoStream
	}
	err = json.Unmarshal([]byte(*text), &result)
	return result, storeError(ctx, err, does)
}

func (c functionCalls) schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	if err := c.store.pool.checkEncoding(storeparts.EventsOf(events)...); err != nil {
		return err
	}
	rows := make([]scheduledRow, len(events))
	for i := range events {
		e := &events[i]
		rows[i] = scheduledRow{e.At, e.Timestamp, e.Partition, e.Version, e.Name, e.ID, e.Key, e.Type, e.Metadata, string(e.Payload)}
	}
	_, err := callWithRows[string](ctx, c, writing, c.store.sql("scheduled_add"), r, rows)
	return err
}

func (c functionCalls) unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) ([]string, error) {
	rows := make([]scheduledRow, len(events))
	for i := range events {
		rows[i] = scheduledRow{Key: events[i].Key, Name: events[i].Name, Version: events[i].Version}
	}
	return callWithRows[string](ctx, c, writing, c.store.sql("scheduled_remove"), r, rows)
}

func (c functionCalls) findIDs(ctx context.Context, stream string, ids map[int][]string) ([]rheo.Event, error) {
	var rows []scheduledRow
	for partition, list := range ids {
		for _, id := range list {
			rows = append(rows, scheduledRow{Partition: partition, ID: id})
		}
	}
	type foundRow struct {
		scheduledRow
		Sequence int64 `json:"sequence"`
		Micros   int64 `json:"micros"`
	}
	found, err := callWithRows[foundRow](ctx, c, reading, c.store.sql("find_ids"), store.ScheduleRequest{Stream: stream}, rows)
	events := make([]rheo.Event, len(found))
	for i := range found {
		f := &found[i]
		events[i] = rheo.Event{
			Stream: stream, Partition: f.Partition, Sequence: f.Sequence, Timestamp: time.UnixMicro(f.Micros).UTC(),
			ID: f.ID, Key: f.Key, Type: f.Type, Metadata: f.Metadata,
		}
		if f.Payload != "" { // an erased event has no payload
			events[i].Payload = []byte(f.Payload)
		}
	}
	return events, err
}

// Schedule implements [rheo.Scheduler].
func (p *pgStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	return functionCalls{p, p.callFunction}.schedule(ctx, r, events)
}

// Schedule implements [rheo.Scheduler].
func (t *txStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	return functionCalls{t.pgStore, t.callFunction}.schedule(ctx, r, events)
}

// Unschedule implements [rheo.Scheduler].
func (p *pgStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) ([]string, error) {
	return functionCalls{p, p.callFunction}.unschedule(ctx, r, events)
}

// Unschedule implements [rheo.Scheduler].
func (t *txStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) ([]string, error) {
	return functionCalls{t.pgStore, t.callFunction}.unschedule(ctx, r, events)
}

// FindIDs implements [rheo.Scheduler].
func (p *pgStore) FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]rheo.Event, error) {
	return functionCalls{p, p.callFunction}.findIDs(ctx, stream, ids)
}

// FindIDs implements [rheo.Scheduler].
func (t *txStore) FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]rheo.Event, error) {
	return functionCalls{t.pgStore, t.callFunction}.findIDs(ctx, stream, ids)
}

// Scheduled implements [rheo.Scheduler].
func (p *pgStore) Scheduled(ctx context.Context, r store.ScheduledRequest) (events []rheo.ScheduledEvent, err error) {
	var e rheo.ScheduledEvent
	reader := rowReader{stream: r.Stream}
	read := func(rows pgx.Rows) error {
		events = nil
		_, err := pgx.ForEachRow(rows, append(reader.scanTargets(), &e.Name, &e.At, &e.Version), func() (err error) {
			e.Event, err = reader.readEvent()
			e.At = e.At.UTC()
			events = append(events, e)
			return err
		})
		return err
	}
	err = p.withStream(ctx, r.Stream, func(s *stream) error {
		var exists bool
		err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
			batch.Queue(p.sql("scheduled_begin"), s.id, s.name).QueryRow(scanRow(&exists, nil))
			batch.Queue(p.sql("scheduled_page"), s.id, r.AfterTime, r.AfterVersion, r.Until, r.Limit, r.Bytes, time.Time{}).Query(read)
		})
		if err == nil && !exists {
			return p.dropStream(s)
		}
		return err
	})
	return events, err
}

// CountScheduled implements [rheo.Scheduler].
func (p *pgStore) CountScheduled(ctx context.Context, name string) (n int64, err error) {
	if err := p.begin(ctx); err != nil {
		return 0, err
	}
	var exists bool
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) { batch.Queue(p.sql("scheduled_count"), name).QueryRow(scanRow(&exists, &n)) })
	if err == nil && !exists {
		err = storeparts.ErrNoStream
	}
	return n, err
}

// scheduledStep is how many scheduled events of deleted streams one statement removes.
const scheduledStep = 2000

// queueRemoveScheduled removes one page of scheduled events that belong to deleted streams.
func (p *pgStore) queueRemoveScheduled(batch *pgx.Batch, more *bool) {
	p.queueSettings(batch, txSettings{})
	batch.Queue(p.sql("deleted_scheduled"), scheduledStep).Exec(func(tag pgconn.CommandTag) error {
		*more = tag.RowsAffected() == scheduledStep
		return nil
	})
}
