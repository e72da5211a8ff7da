package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
)

// Before a handler runs, its job's row must say so. For the first delivery of an inserted job, the event tells us what
// the row looks like, so one statement does that. In every other case we read the row and decide: the event may have no
// row yet, its job may have finished, or another run may have it.

var (
	errTakenOver      = fmt.Errorf("%w: another run has changed the job", rheo.ErrStaleLease)
	errIDTaken        = fmt.Errorf("%w: its ID has just been taken", errTakenOver)
	errSkipped        = errors.New("the job has finished") // its event only needs to be acknowledged
	errTwinIsStopping = errors.New("a cancelled twin is still running")
)

// start marks the job as running.
func (r *run) start(ctx context.Context) (err error) {
	defer r.lease.BeginQueueing()() // the table's statements don't count towards a timeout
	r.owner, err = r.findOwner(ctx)
	if err == nil {
		r.row, err = r.startRow(ctx)
	}
	return err
}

// findOwner returns the stream to which the job's row belongs.
func (r *run) findOwner(ctx context.Context) (*jobtable.Stream, error) {
	if r.companion != nil {
		return r.companion.findStream(ctx)
	}
	if stream := r.known.Load(); stream != nil {
		return stream, nil
	}
	return r.refreshStream(ctx) // a class that only another process has asked for
}

func (r *run) startRow(ctx context.Context) (row *jobtable.Row, err error) {
	d := r.delivery
	id := r.owner.JobID(d.ID)
	r.findBackground().running.awaitSave(ctx, id)
	if id == d.ID && jobtable.IsInserted(r.owner.Name, id) && d.Attempt == 1 && d.Progress == "" {
		row, err = r.startInserted(ctx, id)
		if row != nil || err != nil {
			return row, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	const maxReads = 3 // each class can have an event with this ID
	for range maxReads {
		row, err = r.readAndStart(ctx)
		if !errors.Is(err, errIDTaken) {
			break
		}
	}
	if errors.Is(err, jobtable.ErrStreamChanged) { // for the next delivery, because this one may be from the deleted stream
		_, _ = r.refreshStream(ctx)
	}
	return row, err
}

// startInserted returns nil unless it is known to have started the job.
func (r *run) startInserted(ctx context.Context, id string) (started *jobtable.Row, err error) {
	inserted := r.table.NewRow(r.owner, r.group.Name(), id, r.event, time.Time{})
	if inserted.HasPeriod() { // its key depends on its due time, which only the row knows
		return nil, nil
	}
	isTwinStopping, err := r.table.HasStoppingTwin(ctx, inserted)
	if err != nil || isTwinStopping {
		return nil, err
	}
	row := r.beginRow(inserted)
	isSwapped, _ := r.table.TrySwap(ctx, inserted, row) // reading the row shows what has happened
	if isSwapped {
		started = row
	}
	return started, nil
}

// beginRow returns a copy of the row that belongs to this run.
func (r *run) beginRow(old *jobtable.Row) *jobtable.Row {
	r.before = old
	row := *old
	row.Start(r.event, r.version, r.delivery.Attempt, r.client.Process)
	return &row
}

func (r *run) readAndStart(ctx context.Context) (*jobtable.Row, error) {
	slots, err := r.table.FindSlots(ctx, r.owner, r.group.Name(), []*match.Event{r.event})
	switch {
	case err != nil:
		return nil, err
	case slots[0].IsDuplicate:
		return nil, errSkipped
	case slots[0].Row == nil:
		return r.addRunning(ctx, slots[0].ID)
	case slots[0].Row.Version == r.version: // the first statement has worked, but its reply was lost
		return slots[0].Row, nil
	}
	return r.takeOver(ctx, slots[0].Row)
}

// addRunning gives a row to an event from Append, Schedule or Repeat.
func (r *run) addRunning(ctx context.Context, id string) (*jobtable.Row, error) {
	queued := r.table.NewRow(r.owner, r.group.Name(), id, r.event, r.delivery.Timestamp)
	if queued.IsUnique {
		return r.addUnique(ctx, queued)
	}
	row := r.beginRow(queued)
	isAdded, _, err := r.table.Add(ctx, row)
	if err == nil && !isAdded {
		err = errIDTaken
	}
	return row, err
}

// addUnique takes the key before it starts the job, because only then can it tell whether a cancelled twin is running.
// If a twin holds the key, the job is cancelled, so that the duplicate leaves a trace.
func (r *run) addUnique(ctx context.Context, row *jobtable.Row) (*jobtable.Row, error) {
	row.Locate(r.event)
	row.Attempt = r.delivery.Attempt
	var isAdded bool
	twin, err := r.findEarlierTwin(ctx, row)
	if err == nil && twin == "" {
		isAdded, twin, err = r.table.Add(ctx, row)
	}
	if err == nil && twin != "" {
		row.Skip(jobtable.DescribeTwin(twin))
		isAdded, _, err = r.table.Add(ctx, row)
	}
	switch {
	case err != nil:
		return nil, err
	case !isAdded:
		return nil, errIDTaken
	}
	return r.takeOver(ctx, row)
}

// isOver reports whether a job's event needs no more than an acknowledgement.
func isOver(r *jobtable.Row) bool {
	return r.Status == jobtable.Succeeded || r.Status == jobtable.Cancelled && !r.IsCancelRequested
}

// takeOver starts a job whose row the caller has just read.
func (r *run) takeOver(ctx context.Context, old *jobtable.Row) (_ *jobtable.Row, err error) {
	if isOver(old) {
		return nil, errSkipped
	}
	if old.Status == jobtable.Running || old.Status == jobtable.Failed {
		if err := r.checkLease(ctx); err != nil {
			return nil, err
		}
	}
	if old.IsCancelRequested || old.IsErased {
		return nil, r.skipJob(ctx, old, "")
	}
	if old.IsUnique && old.UniqueKey == "" {
		old, err = r.takeKey(ctx, old)
		if err != nil {
			return nil, err
		}
	}
	isTwinStopping, err := r.table.HasStoppingTwin(ctx, old)
	if err != nil {
		return nil, err
	}
	if isTwinStopping {
		return nil, errTwinIsStopping
	}
	row := r.beginRow(old)
	isSwapped, _, err := r.table.Swap(ctx, old, row)
	if err == nil && !isSwapped {
		err = errTakenOver
	}
	return row, err
}

// takeKey returns the row of a unique job that had failed, or of a restored occurrence, once it has its key again.
func (r *run) takeKey(ctx context.Context, old *jobtable.Row) (_ *jobtable.Row, err error) {
	row := *old
	row.WaitWithKey()
	var isSwapped bool
	var twin string
	if isRestored(old) {
		twin, err = r.findEarlierTwin(ctx, &row)
	}
	if err == nil && twin == "" {
		isSwapped, twin, err = r.table.Swap(ctx, old, &row)
	}
	switch {
	case err != nil:
		return nil, err
	case twin != "" && (isRestored(old) || r.isStrict()): // in strict order, a rejected event would block its twin forever
		return nil, r.skipJob(ctx, old, jobtable.DescribeTwin(twin))
	case twin != "":
		return nil, &twinError{id: twin, hasPeriod: old.HasPeriod()}
	case !isSwapped:
		return nil, errTakenOver
	}
	return &row, nil
}

// twinError keeps a redriven job from running beside a newer one, or in the same period.
type twinError struct {
	id        string
	hasPeriod bool
}

func (e *twinError) Error() string {
	if e.hasPeriod {
		return jobtable.DescribeTwin(e.id) + " and period; retry this one if that job fails or is cancelled"
	}
	return jobtable.DescribeTwin(e.id) + "; redrive this one after it has finished"
}

// skipJob marks a job as cancelled, with no event left to come, and returns errSkipped if that has worked.
func (r *run) skipJob(ctx context.Context, old *jobtable.Row, reason string) error {
	row := *old
	row.Locate(r.event)
	row.Skip(reason)
	isSwapped, _, err := r.table.Swap(ctx, old, &row)
	switch {
	case err != nil:
		return err
	case !isSwapped:
		return errTakenOver
	}
	return errSkipped
}

// checkLease keeps a process that stalled after its fetch from taking the row away from the run that has replaced it.
// If the lease is lost after this check, the row's revision decides the race.
func (r *run) checkLease(ctx context.Context) error {
	holdsLease, err := consumer.RunOf(r.lease).HoldsLease(ctx, r.lease)
	if err == nil && !holdsLease {
		return errTakenOver
	}
	return err
}
