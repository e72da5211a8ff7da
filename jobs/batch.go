package jobs

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// These metadata entries are stored, so they can't change. A member has the first, and a last job the others.
const (
	batchEntry     = "rheo_batch"
	succeededEntry = "rheo_succeeded"
	failedEntry    = "rheo_failed"
	cancelledEntry = "rheo_cancelled"
)

// Batch counts the members of a batch.
type Batch struct {
	Succeeded, Failed, Cancelled int
	// Unfinished is always 0 in the result of [BatchOf].
	Unfinished int
}

func newBatch(byStatus map[string]int) Batch {
	batch := Batch{Succeeded: byStatus[jobtable.Succeeded], Failed: byStatus[jobtable.Failed], Cancelled: byStatus[jobtable.Cancelled]}
	for _, status := range jobtable.UnfinishedStatuses {
		batch.Unfinished += byStatus[status]
	}
	return batch
}

func (b Batch) countFinished() int { return b.Succeeded + b.Failed + b.Cancelled }

// BatchOf tells the last job of a batch how its members have ended. Pass it the delivery's Event. The members are counted
// again for each attempt, unless some of them have been removed. For any other event the counts are 0.
func BatchOf(event rheo.Event) Batch {
	read := func(entry string) int {
		count, _ := strconv.Atoi(event.Metadata[entry]) // 0 if there is none
		return count
	}
	return Batch{Succeeded: read(succeededEntry), Failed: read(failedEntry), Cancelled: read(cancelledEntry)}
}

// WithBatch returns a copy of the event for which [BatchOf] returns the counts. Use it to test the handler of a last job.
func WithBatch(event rheo.Event, batch Batch) rheo.Event {
	event = withEntry(event, succeededEntry, strconv.Itoa(batch.Succeeded))
	event = withEntry(event, failedEntry, strconv.Itoa(batch.Failed))
	return withEntry(event, cancelledEntry, strconv.Itoa(batch.Cancelled))
}

const insertBatchAction = "insert a batch"

// InsertBatch is like [Table.InsertMany] for the members, and adds a last job that starts once all of them have succeeded,
// failed or been cancelled. It returns the ID of that job, whose handler can call [BatchOf], and those of the members. No
// job of a batch can be [Unique], because its twin would not belong to the batch.
//
// Until it starts, the last job is [Waiting] and has no event. The queue's workers publish it, usually within a second of
// the last member's end. If you cancel it, the members still run. They have its ID in the metadata entry "rheo_batch".
//
// A member counts as failed once its event is a dead letter, or gone. If you retry or redrive the last job while a member
// is unfinished, it waits again.
func (t *Table[X]) InsertBatch(ctx context.Context, members []Request, last rheo.Event) (id string, memberIDs []string, err error) {
	jobs, err := t.queue.prepareBatch(ctx, members, last)
	if err != nil {
		return "", nil, wrapError(insertBatchAction, err)
	}
	inserted, err := t.insert(ctx, jobs)
	id, memberIDs = splitBatch(inserted)
	return id, memberIDs, wrapError(insertBatchAction, err)
}

// InsertBatchTx is like [Table.InsertBatch], but runs in your transaction. Roll back if it fails.
func (t *Table[X]) InsertBatchTx(ctx context.Context, tx X, members []Request, last rheo.Event) (id string, memberIDs []string, err error) {
	jobs, err := t.queue.prepareBatch(ctx, members, last)
	if err != nil {
		return "", nil, wrapError(insertBatchAction, err)
	}
	inserted, err := t.insertTx(ctx, tx, jobs)
	id, memberIDs = splitBatch(inserted)
	return id, memberIDs, wrapError(insertBatchAction, err)
}

// prepareBatch returns the members, followed by the last job.
func (q *queue) prepareBatch(ctx context.Context, members []Request, last rheo.Event) ([]*newJob, error) {
	if injector := q.byPriority[Normal].client.Injector; injector != nil { // a worker appends the event, outside this trace
		for name, value := range injector.Inject(ctx) {
			last = withEntry(last, name, cmp.Or(last.Metadata[name], value))
		}
	}
	waiting, err := q.prepareJob(&Request{Event: WithBatch(last, Batch{})}, "")
	if err == nil { // the event must still be valid with the counts that it will get
		largest := WithBatch(waiting.event, Batch{Succeeded: math.MaxInt32, Failed: math.MaxInt32, Cancelled: math.MaxInt32})
		err = rheohook.Jobs.PrepareEvent(waiting.class.stream, &largest, waiting.runAt)
	}
	if err != nil {
		return nil, fmt.Errorf("the last job: %w", err)
	}
	jobs, err := q.prepareJobs(members, waiting.id)
	if err != nil {
		return nil, err
	}
	if len(members) > 0 {
		waiting.batchID = waiting.id
		for _, entry := range []string{succeededEntry, failedEntry, cancelledEntry} {
			waiting.event = withEntry(waiting.event, entry, "")
		}
	}
	jobs = append(jobs, waiting)
	for _, job := range jobs {
		if job.event.Metadata[jobtable.UniqueEntry] != "" {
			return nil, errkind.Invalidf("batch", "has a unique job of the type %q, whose twin would not belong to it; leave out jobs.Unique", job.event.Type)
		}
	}
	return jobs, nil
}

func splitBatch(inserted []Inserted) (id string, memberIDs []string) {
	if len(inserted) == 0 {
		return "", nil
	}
	last := len(inserted) - 1
	for _, member := range inserted[:last] {
		memberIDs = append(memberIDs, member.ID)
	}
	return inserted[last].ID, memberIDs
}
