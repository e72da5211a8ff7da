package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

const (
	insertAction     = "insert a job"
	insertManyAction = "insert jobs"
)

// Insert adds a job that runs after delay, and returns its ID. If the event is [Unique] or [UniquePer] and has a twin,
// Insert adds nothing, and returns the twin's ID with isNew set to false.
//
// Insert chooses the ID, and returns [rheo.ErrInvalid] for an event that has one. To run a job once for each ID, append
// or schedule its event instead; the job then gets its row when it is first delivered.
//
// If the error is [rheo.ErrAmbiguous], the job may have been inserted. Pass the ID to [Table.Get] to find out.
func (t *Table[X]) Insert(ctx context.Context, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	return t.InsertAt(ctx, event, time.Now().Add(delay))
}

// InsertAt is like [Table.Insert], for a job that runs at the given time, or at once if that has passed.
func (t *Table[X]) InsertAt(ctx context.Context, event rheo.Event, at time.Time) (id string, isNew bool, err error) {
	job, err := t.queue.prepareJob(&Request{Event: event, At: at}, "")
	if err != nil {
		return "", false, wrapError(insertAction, err)
	}
	return describeOne(t.insert(ctx, []*newJob{job}))
}

// InsertTx is like [Table.Insert], but runs in your transaction, so the job exists if and only if that commits. A
// duplicate leaves the transaction usable at every isolation level.
//
// A unique job locks its key until you commit, so a transaction that inserts its twin has to wait. As with any rows,
// insert several unique jobs in a fixed order, or two such transactions can deadlock. On MySQL, a unique job briefly uses
// a second connection of the store's pool. If the pool has none to spare, the job is still inserted correctly, but your
// transaction can then also deadlock with a running twin, or after another's rollback.
func (t *Table[X]) InsertTx(ctx context.Context, tx X, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	return t.InsertAtTx(ctx, tx, event, time.Now().Add(delay))
}

// InsertAtTx is like [Table.InsertAt], but runs in your transaction, as [Table.InsertTx] does.
func (t *Table[X]) InsertAtTx(ctx context.Context, tx X, event rheo.Event, at time.Time) (id string, isNew bool, err error) {
	job, err := t.queue.prepareJob(&Request{Event: event, At: at}, "")
	if err != nil {
		return "", false, wrapError(insertAction, err)
	}
	return describeOne(t.insertTx(ctx, tx, []*newJob{job}))
}

func describeOne(inserted []Inserted, insertErr error) (id string, isNew bool, err error) {
	if len(inserted) == 0 {
		return "", false, wrapError(insertAction, insertErr)
	}
	return inserted[0].ID, inserted[0].IsNew, wrapError(insertAction, insertErr)
}

// Request is a job to insert.
type Request struct {
	Event rheo.Event
	// At is when the job is due. Default: now.
	At time.Time
}

// Inserted is the result of a [Request]. For a unique job that wasn't added, ID is the twin's and IsNew is false.
type Inserted struct {
	ID    string
	IsNew bool
}

// InsertMany is like [Table.InsertAt] for any number of jobs, and returns a result for each. It adds all of them or none,
// apart from duplicates, which include those of an earlier request in the list. It writes their rows together, and makes
// one append for each priority and 10,000 jobs.
func (t *Table[X]) InsertMany(ctx context.Context, requests []Request) ([]Inserted, error) {
	jobs, err := t.queue.prepareJobs(requests, "")
	if err != nil || len(jobs) == 0 {
		return nil, wrapError(insertManyAction, err)
	}
	inserted, err := t.insert(ctx, jobs)
	return inserted, wrapError(insertManyAction, err)
}

// InsertManyTx is like [Table.InsertMany], but runs in your transaction, as [Table.InsertTx] does. Roll back if it fails.
// On MySQL at REPEATABLE READ, inserting hundreds of unique jobs can make unrelated unique jobs wait until you commit.
func (t *Table[X]) InsertManyTx(ctx context.Context, tx X, requests []Request) ([]Inserted, error) {
	jobs, err := t.queue.prepareJobs(requests, "")
	if err != nil || len(jobs) == 0 {
		return nil, wrapError(insertManyAction, err)
	}
	inserted, err := t.insertTx(ctx, tx, jobs)
	return inserted, wrapError(insertManyAction, err)
}

// insert returns the jobs' own IDs along with ErrAmbiguous.
func (t *Table[X]) insert(ctx context.Context, jobs []*newJob) (inserted []Inserted, err error) {
	err = t.own.client.Pool.RunTx(ctx, func(ctx context.Context, tx jobtable.Tx) (err error) {
		inserted, err = addJobs(ctx, tx, jobs)
		return err
	})
	if err == nil {
		return inserted, nil
	}
	inserted = nil
	if errors.Is(err, rheo.ErrAmbiguous) {
		for _, job := range jobs {
			inserted = append(inserted, Inserted{ID: job.id})
		}
	}
	return inserted, err
}

func (t *Table[X]) insertTx(ctx context.Context, tx X, jobs []*newJob) ([]Inserted, error) {
	bound, err := rheohook.Jobs.BindTx(t.own.stream.Client(), ctx, t.txs.Tx(tx))
	if err != nil {
		return nil, err
	}
	return addJobs(ctx, bound, jobs)
}
