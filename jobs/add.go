package jobs

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Every insert validates all its jobs, then writes their rows, and then publishes the events of those that had no twin.

// newJob is a job that has been validated.
type newJob struct {
	class     *class
	id        string
	batchID   string
	event     rheo.Event
	runAt     time.Time
	dueAt     time.Time // before runAt if the job is inserted late
	isDelayed bool
	hasTime   bool // the user has set the event's timestamp
}

// prepareJobs makes the jobs members of a batch, unless batchID is empty.
func (q *queue) prepareJobs(requests []Request, batchID string) (jobs []*newJob, err error) {
	jobs = make([]*newJob, len(requests))
	for i := range requests {
		jobs[i], err = q.prepareJob(&requests[i], batchID)
		if err != nil {
			return nil, fmt.Errorf("job %d of %d: %w", i+1, len(requests), err)
		}
	}
	return jobs, nil
}

func (q *queue) prepareJob(request *Request, batchID string) (job *newJob, err error) {
	if request.Event.ID != "" {
		return nil, errkind.Invalidf("event", "has the ID %q, but Insert chooses its own; "+
			"to run a job once for each ID, pass the event to the stream's Append or Schedule", request.Event.ID)
	}
	now := time.Now()
	job = &newJob{batchID: batchID, runAt: now, dueAt: request.At, isDelayed: request.At.After(now), hasTime: !request.Event.Timestamp.IsZero()}
	job.event = withEntry(request.Event, batchEntry, batchID) // the user may have copied a member's metadata
	job.class, err = q.choose(&job.event)
	if err != nil {
		return nil, err
	}
	if request.At.IsZero() {
		job.dueAt = now
	}
	if job.isDelayed {
		job.runAt = request.At
	}
	stream := job.class.stream
	job.event.ID = jobtable.NewEventID(stream.Name(), now)
	job.id = jobtable.JobID(stream.Name(), job.event.ID)
	if !job.hasTime {
		job.event.Timestamp = job.runAt
	}
	return job, rheohook.Jobs.PrepareEvent(stream, &job.event, job.runAt)
}

func (j *newJob) isWaiting() bool { return j.batchID == j.id }

func (j *newJob) newRow(stream *jobtable.Stream) *jobtable.Row {
	row := j.class.table.NewRow(stream, j.class.group.Name(), j.id, (*match.Event)(&j.event), j.dueAt) // which chooses the period
	row.RunAt = j.runAt.UnixMicro()
	row.BatchID = j.batchID
	if j.isWaiting() {
		row.Status = jobtable.Waiting
	}
	return row
}

// addJobs takes at least one job, and all must be of the same table.
func addJobs(ctx context.Context, tx jobtable.Tx, jobs []*newJob) ([]Inserted, error) {
	streams := make(map[*class]*jobtable.Stream)
	for _, job := range jobs {
		streams[job.class] = job.class.known.Load()
	}
	inserted, err := addRows(ctx, tx, jobs, streams)
	if errors.Is(err, jobtable.ErrStreamChanged) {
		removeRows(ctx, tx, jobs)
		for c := range streams {
			streams[c], err = c.followRecreation(ctx, tx)
			if err != nil {
				return nil, err
			}
		}
		inserted, err = addRows(ctx, tx, jobs, streams)
	}
	if err == nil {
		err = publishNew(ctx, tx, jobs, inserted)
	}
	if err != nil {
		removeRows(ctx, tx, jobs)
		return nil, err
	}
	return inserted, nil
}

// removeRows undoes an insert, because the user may commit in spite of an error. If it fails, the transaction can't commit.
func removeRows(ctx context.Context, tx jobtable.Tx, jobs []*newJob) {
	ids := make([]string, len(jobs))
	for i, job := range jobs {
		ids[i] = job.id
	}
	_ = jobs[0].class.table.Remove(ctx, tx, ids)
}

func addRows(ctx context.Context, tx jobtable.Tx, jobs []*newJob, streams map[*class]*jobtable.Stream) ([]Inserted, error) {
	var rows []*jobtable.Row
	rowOfJob := make([]int, len(jobs)) // twins in the same call share a row
	rowOfKey := make(map[string]int)
	for i, job := range jobs {
		row := job.newRow(streams[job.class])
		index, hasTwin := rowOfKey[row.UniqueKey]
		if !hasTwin {
			index = len(rows)
			rows = append(rows, row)
		}
		if row.UniqueKey != "" {
			rowOfKey[row.UniqueKey] = index
		}
		rowOfJob[i] = index
	}
	ids, err := jobs[0].class.table.InsertAll(ctx, tx, rows)
	if err != nil {
		return nil, err
	}
	inserted := make([]Inserted, len(jobs))
	for i, job := range jobs {
		id := ids[rowOfJob[i]]
		inserted[i] = Inserted{ID: id, IsNew: id == job.id}
	}
	return inserted, nil
}

// newIDsTx implements [jobtable.NewIDsMarker].
type newIDsTx struct{ rheo.Tx }

func (newIDsTx) MarkNewIDs() {}

func publishNew(ctx context.Context, tx jobtable.Tx, jobs []*newJob, inserted []Inserted) error {
	var classes []*class
	due := make(map[*class][]rheo.Event)
	delayed := make(map[*class][]rheo.ScheduledEvent)
	for i, job := range jobs {
		c := job.class
		if !slices.Contains(classes, c) {
			classes = append(classes, c)
		}
		switch {
		case !inserted[i].IsNew, job.isWaiting():
		case job.isDelayed:
			scheduled := rheo.ScheduledEvent{Event: job.event, At: job.runAt}
			if !job.hasTime {
				scheduled.Timestamp = time.Time{} // the time of the append
			}
			delayed[c] = append(delayed[c], scheduled)
		default:
			due[c] = append(due[c], job.event)
		}
	}
	marked := newIDsTx{tx.(rheo.Tx)}
	for _, c := range classes {
		for events := range splitScheduled(delayed[c]) {
			if err := c.stream.ScheduleTx(ctx, marked, events...); err != nil {
				return err
			}
		}
		for events := range slices.Chunk(due[c], store.MaxBatch) {
			if err := c.stream.AppendTx(ctx, marked, events...); err != nil {
				return err
			}
		}
	}
	return nil
}

// splitScheduled yields chunks that fit into a statement, because PostgreSQL schedules all events of a call with one.
func splitScheduled(events []rheo.ScheduledEvent) iter.Seq[[]rheo.ScheduledEvent] {
	const (
		maxEvents = 500
		maxBytes  = 4 << 20
	)
	return func(yield func([]rheo.ScheduledEvent) bool) {
		for rest := events; len(rest) > 0; {
			n := 0
			for bytes := 0; n < min(len(rest), maxEvents) && bytes < maxBytes; n++ {
				bytes += len(rest[n].Payload)
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// followRecreation returns the stream that now has the class's name, to which an append would go as well.
func (c *class) followRecreation(ctx context.Context, tx jobtable.Tx) (*jobtable.Stream, error) {
	stream, err := tx.FindStream(ctx, c.stream.Name())
	if err != nil {
		return nil, err
	}
	if stream.HasQueue(c.table.Name, c.group.Name()) {
		c.known.Store(stream)
		return stream, nil
	}
	if err := tx.RecordQueue(ctx, stream.Name, c.asRecorded()); err != nil {
		return nil, err
	}
	return tx.FindStream(ctx, c.stream.Name()) // don't remember the stream, because tx may roll back
}
