package jobs

import (
	"cmp"
	"context"
	"database/sql"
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

// Get returns one of the queue's jobs. If it has none with the ID, the error is both [rheo.ErrNotFound] and [sql.ErrNoRows].
// For the job's attempts, or a job of any queue, use [Admin.Get].
func (t *Table[X]) Get(ctx context.Context, id string) (Job, error) {
	r, err := t.queue.findRow(ctx, id, jobtable.Whole)
	if err == nil && r == nil {
		err = newNotFoundError(id)
	}
	if err != nil {
		return Job{}, wrapError("get a job", err)
	}
	return describeJob(r), nil
}

func newNotFoundError(id string) error {
	return fmt.Errorf("%w: no job has the ID %.300q%.0w", rheo.ErrNotFound, id, sql.ErrNoRows) // wraps the latter without its text
}

// findRow returns nil if no row has the ID, and ErrNotFound if only another queue's has. A row that no stream has claimed
// counts as the queue's if it has its name.
func (q *queue) findRow(ctx context.Context, id string, detail jobtable.Detail) (*jobtable.Row, error) {
	own := q.byPriority[Normal]
	rows, err := own.table.Find(ctx, detail, id)
	r := rows[id]
	if r == nil {
		return nil, err
	}
	c := q.find(r.Stream)
	hasGroup := r.Group == own.group.Name()
	if hasGroup && c != nil && c.isDeclared && (r.StreamID == "" || r.StreamID == c.known.Load().ID) {
		return r, nil
	}
	s, err := q.selectJobs(ctx, Filter{}) // this process may not know the job's priority
	if err != nil {
		return nil, err
	}
	if stream := s.streams[r.Stream]; hasGroup && stream != nil && stream.ID == r.StreamID {
		return r, nil
	}
	// If another group or store has taken the ID, our job has a suffix.
	s.keepOwnersOf(id)
	s.search.IDs = []string{id}
	for name := range s.streams {
		s.search.IDs = append(s.search.IDs, strings.TrimPrefix(id, name+"/"))
	}
	s.search.Detail = detail
	found, err := s.listFirst(ctx, 1)
	if len(found) == 0 {
		return nil, cmp.Or(err, newNotFoundError(id))
	}
	return found[0], nil
}

// List returns up to limit of the queue's jobs that have the status, those with the latest RunAt first. To select by
// anything else, use [Admin.Query].
func (t *Table[X]) List(ctx context.Context, status Status, limit int) ([]Job, error) {
	const action = "list jobs"
	if !slices.Contains(jobtable.Statuses, string(status)) || limit < 0 {
		return nil, fmt.Errorf("rheo: %s: %w: the status is %q and the limit is %d; the status must be one of %q, and the limit not negative",
			action, rheo.ErrInvalid, status, limit, jobtable.Statuses)
	}
	s, err := t.queue.selectJobs(ctx, Filter{Statuses: []Status{status}})
	if err != nil {
		return nil, wrapError(action, err)
	}
	s.search.Detail = jobtable.Whole
	rows, err := s.listFirst(ctx, limit)
	if err != nil {
		return nil, wrapError(action, err)
	}
	jobs := make([]Job, len(rows))
	for i, r := range rows {
		jobs[i] = describeJob(r)
	}
	return jobs, nil
}
