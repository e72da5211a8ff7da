package jobs

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// Status is the stage that a job has reached.
type Status string

// The last three statuses mean that the job has finished.
const (
	Waiting   Status = "waiting"   // the last job of a batch that is unfinished
	Queued    Status = "queued"    // new, delayed, snoozed, between two steps, or interrupted by a deploy
	Running   Status = "running"   // also after a crash, until the job is redelivered
	Retrying  Status = "retrying"  // an attempt has failed, and another will follow
	Succeeded Status = "succeeded" // the handler has returned nil
	Failed    Status = "failed"    // the event is a dead letter, or is gone
	Cancelled Status = "cancelled" // cancelled or erased, or appended as a duplicate
)

// Job is a row of the table.
type Job struct {
	// ID is what [Table.Insert] returned. For an event from Append, Schedule or Repeat, it is the stream's name and the
	// event's ID, joined by a slash. If another event or group already has that ID, the group's name and the event's
	// position follow. A periodic job's ID starts with the queue's name, whatever its priority.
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
	// Progress is what the latest attempt last passed to [SetProgress].
	Progress string
	// RunAt is when the job was first due, and UpdatedAt is when its row last changed.
	RunAt, UpdatedAt time.Time
}

func describeJob(r *jobtable.Row) Job {
	job := Job{
		ID: r.ID, Stream: r.Stream, Type: r.Type, Key: r.Key, Args: r.Args, Status: Status(r.Status), Attempt: r.Attempt, Error: r.Error,
		RunAt: time.UnixMicro(r.RunAt).UTC(), UpdatedAt: time.UnixMicro(r.UpdatedAt).UTC(),
	}
	if r.Result != nil {
		job.Result = *r.Result
	}
	if r.Progress != nil {
		job.Progress = *r.Progress
	}
	return job
}

// Get returns a job. If there is none, the error is both [rheo.ErrNotFound] and [sql.ErrNoRows]. For the job's attempts,
// use [Admin.Get].
func (t *Table[X]) Get(ctx context.Context, id string) (Job, error) {
	r, err := t.own.findRow(ctx, id, jobtable.Whole)
	if err == nil && r == nil {
		err = newNotFoundError(id)
	}
	if err != nil {
		return Job{}, wrapError("get a job", err)
	}
	return describeJob(r), nil
}

func newNotFoundError(id string) error {
	return fmt.Errorf("%w: no job has the ID %.300q: %w", rheo.ErrNotFound, id, sql.ErrNoRows)
}

// findRow returns nil unless one of this store's streams has the job, or no stream has claimed it.
func (c *class) findRow(ctx context.Context, id string, detail jobtable.Detail) (found *jobtable.Row, err error) {
	rows, err := c.table.Find(ctx, detail, id)
	r := rows[id]
	if r == nil || r.StreamID == c.known.Load().ID || r.StreamID == "" {
		return r, err
	}
	stream, err := c.client.Pool.FindStream(ctx, r.Stream)
	switch {
	case errors.Is(err, rheo.ErrNotFound):
		return found, nil
	case err != nil:
		return nil, err
	case stream.ID == r.StreamID:
		return r, nil
	}
	// Another store has taken the ID, so our job has a suffix.
	search := jobtable.Search{Sources: []jobtable.Source{{Table: c.table, Stream: stream}}, IDs: []string{id, strings.TrimPrefix(id, r.Stream+"/")}, Detail: detail}
	own, err := search.First(ctx, 1)
	if len(own) > 0 {
		found = own[0]
	}
	return found, err
}

// List returns up to limit jobs that have the status, those with the latest RunAt first. To select by anything else, use
// [Admin.Query].
func (t *Table[X]) List(ctx context.Context, status Status, limit int) ([]Job, error) {
	const action = "list jobs"
	if !slices.Contains(jobtable.Statuses, string(status)) || limit < 0 {
		return nil, fmt.Errorf("rheo: %s: %w: the status is %q and the limit is %d; the status must be one of %q, and the limit not negative",
			action, rheo.ErrInvalid, status, limit, jobtable.Statuses)
	}
	sources, err := t.own.listSources(ctx)
	if err != nil {
		return nil, wrapError(action, err)
	}
	search := jobtable.Search{Sources: sources, Statuses: []string{string(status)}, Detail: jobtable.Whole}
	rows, err := search.First(ctx, limit)
	if err != nil {
		return nil, wrapError(action, err)
	}
	jobs := make([]Job, len(rows))
	for i, r := range rows {
		jobs[i] = describeJob(r)
	}
	return jobs, nil
}
