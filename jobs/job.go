package jobs

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// Status is the stage that a job has reached.
type Status string

// The last three statuses mean that the job has finished.
const (
	Queued    Status = "queued"    // new, delayed, snoozed, between two steps, or interrupted by a deploy
	Running   Status = "running"   // also after a crash, until the job is redelivered
	Retrying  Status = "retrying"  // an attempt has failed, and another will follow
	Succeeded Status = "succeeded" // the handler has returned nil
	Failed    Status = "failed"    // the event is a dead letter, or is gone
	Cancelled Status = "cancelled" // cancelled or erased, or appended as a duplicate
)

var statuses = []Status{Queued, Running, Retrying, Succeeded, Failed, Cancelled}

func (s Status) isFinished() bool { return s == Succeeded || s == Failed || s == Cancelled }

// Job is a row of the table.
type Job struct {
	// ID is what [Table.Insert] returned. For an event from Append, Schedule or Repeat, it is the stream's name and the
	// event's ID, joined by a slash. If another event or group already has that ID, the group's name and the event's
	// position follow.
	ID string
	// Stream, Type, Key and Args come from the job's event. Args is its payload, as JSON.
	Stream, Type, Key, Args string
	Status                  Status
	// Attempt is the current or latest attempt, or 0 before the first.
	Attempt int
	// Error is that of the latest failed attempt, cut to 8 KiB.
	Error string
	// Result is what the handler passed to [SetResult].
	Result string
	// RunAt is when the job was first due, and UpdatedAt is when its row last changed.
	RunAt, UpdatedAt time.Time
}

// record is a job together with the columns that users don't need.
type record struct {
	Job
	group             string
	metadata          string
	isUnique          bool
	isCancelRequested bool
	version           int64
	partition         int
	sequence          int64
}

const columns = "id, stream, consumer_group, type, job_key, args, metadata, status, attempt, error, result, " +
	"is_unique, cancel_requested, version, event_partition, event_sequence, run_at, updated_at"

// listValues returns the values of the columns, followed by the unique key.
func (r *record) listValues() []any {
	return []any{
		r.ID, r.Stream, r.group, r.Type, r.Key, r.Args, r.metadata, string(r.Status), r.Attempt, r.Error, r.Result,
		r.isUnique, r.isCancelRequested, r.version, r.partition, r.sequence, r.RunAt.UnixMicro(), r.UpdatedAt.UnixMicro(),
		r.heldKey(),
	}
}

func (r *record) scan(row storeparts.Row) error {
	var runAt, updatedAt int64
	err := row.Scan(&r.ID, &r.Stream, &r.group, &r.Type, &r.Key, &r.Args, &r.metadata, &r.Status, &r.Attempt, &r.Error, &r.Result,
		&r.isUnique, &r.isCancelRequested, &r.version, &r.partition, &r.sequence, &runAt, &updatedAt)
	r.RunAt = time.UnixMicro(runAt).UTC()
	r.UpdatedAt = time.UnixMicro(updatedAt).UTC()
	return err
}

// isErased relies on the fact that even an event without a payload has the arguments null.
func (r *record) isErased() bool { return r.Args == "" }

// newRecord returns the row of a queued job.
func (q *queue) newRecord(id string, e *rheo.Event, runAt time.Time) *record {
	job := Job{ID: id, Stream: q.stream.Name(), Type: e.Type, Key: e.Key, Args: string(e.Payload), Status: Queued, RunAt: runAt, UpdatedAt: time.Now()}
	r := &record{Job: job, group: q.group.Name(), isUnique: e.Metadata[uniqueEntry] != "", version: rand.Int64()}
	if len(e.Metadata) > 0 {
		r.metadata = string(rheo.JSON(e.Metadata))
	}
	return r
}

// Get returns a job. If there is none, the error is both [rheo.ErrNotFound] and [sql.ErrNoRows].
func (t *Table[X]) Get(ctx context.Context, id string) (Job, error) {
	r, err := t.queue.db.findRecord(ctx, id)
	if err == nil && r == nil {
		err = fmt.Errorf("%w: no job has the ID %.300q: %w", rheo.ErrNotFound, id, sql.ErrNoRows)
	}
	if err != nil {
		return Job{}, explainError("get a job", err, rheo.ErrUnavailable)
	}
	return r.Job, nil
}

// findRecord returns nil if there is no such job.
func (db *database) findRecord(ctx context.Context, id string) (found *record, err error) {
	if !isText(id) {
		return found, nil
	}
	records, err := db.direct().readRecords(ctx, "get", id)
	if len(records) > 0 {
		found = records[0]
	}
	return found, err
}

// List returns up to limit jobs that have the status, those with the latest RunAt first.
func (t *Table[X]) List(ctx context.Context, status Status, limit int) ([]Job, error) {
	const action = "list jobs"
	if !slices.Contains(statuses, status) || limit < 0 {
		return nil, fmt.Errorf("rheo: %s: %w: the status is %q and the limit is %d; the status must be one of %q, and the limit not negative",
			action, rheo.ErrInvalid, status, limit, statuses)
	}
	records, err := t.queue.db.direct().readRecords(ctx, "list", string(status), limit)
	if err != nil {
		return nil, explainError(action, err, rheo.ErrUnavailable)
	}
	jobs := make([]Job, len(records))
	for i, r := range records {
		jobs[i] = r.Job
	}
	return jobs, nil
}

// cleanText removes the bytes that PostgreSQL refuses in a text column.
func cleanText(s string) string { return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", ""), "") }

// isText reports whether s could be an ID or a key.
func isText(s string) bool { return s != "" && s == cleanText(s) }
