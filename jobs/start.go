package jobs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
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

// starter starts the job of one delivery.
type starter struct {
	*class
	delivery *rheo.Delivery
	event    *match.Event
	owner    *jobtable.Stream
	version  int64
}

// startJob marks the delivery's job as running, and returns its row.
func (c *class) startJob(ctx context.Context, d *rheo.Delivery) (row *jobtable.Row, err error) {
	defer pauseTimeout(d)()
	s := &starter{class: c, delivery: d, event: (*match.Event)(&d.Event), owner: c.known.Load(), version: rand.Int64()}
	if state, ok := ctx.Value(callKey{}).(*call); ok {
		s.owner, err = state.consumer.findStream(ctx)
	} else if s.owner == nil { // a class that only another process has asked for
		s.owner, err = c.refreshStream(ctx)
	}
	if err != nil {
		return nil, err
	}
	id := s.owner.JobID(d.ID)
	c.running.awaitSave(ctx, id)
	if id == d.ID && jobtable.IsInserted(s.owner.Name, id) && d.Attempt == 1 && d.Progress == "" {
		row, err = s.startInserted(ctx, id)
		if row != nil || err != nil {
			return row, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	const maxReads = 3 // each class can have an event with this ID
	for range maxReads {
		row, err = s.readAndStart(ctx)
		if !errors.Is(err, errIDTaken) {
			break
		}
	}
	if errors.Is(err, jobtable.ErrStreamChanged) { // for the next delivery, because this one may be from the deleted stream
		_, _ = c.refreshStream(ctx)
	}
	return row, err
}

// startInserted returns nil unless it is known to have started the job.
func (s *starter) startInserted(ctx context.Context, id string) (started *jobtable.Row, err error) {
	inserted := s.table.NewRow(s.owner, s.group.Name(), id, s.event, time.Time{})
	isTwinStopping, err := s.table.HasStoppingTwin(ctx, inserted)
	if err != nil || isTwinStopping {
		return nil, err
	}
	row := s.newRun(inserted)
	isSwapped, _ := s.table.TrySwap(ctx, inserted, row) // reading the row shows what has happened
	if isSwapped {
		started = row
	}
	return started, nil
}

func (s *starter) newRun(old *jobtable.Row) *jobtable.Row {
	row := *old
	row.Start(s.event, s.version, s.delivery.Attempt, s.process)
	return &row
}

func (s *starter) readAndStart(ctx context.Context) (*jobtable.Row, error) {
	slots, err := s.table.FindSlots(ctx, s.owner, s.group.Name(), []*match.Event{s.event})
	switch {
	case err != nil:
		return nil, err
	case slots[0].IsDuplicate:
		return nil, errSkipped
	case slots[0].Row == nil:
		return s.addRunning(ctx, slots[0].ID)
	case slots[0].Row.Version == s.version: // the first statement has worked, but its reply was lost
		return slots[0].Row, nil
	}
	return s.takeOver(ctx, slots[0].Row)
}

// addRunning gives a row to an event from Append, Schedule or Repeat.
func (s *starter) addRunning(ctx context.Context, id string) (*jobtable.Row, error) {
	queued := s.table.NewRow(s.owner, s.group.Name(), id, s.event, s.delivery.Timestamp)
	if queued.IsUnique {
		return s.addUnique(ctx, queued)
	}
	row := s.newRun(queued)
	isAdded, _, err := s.table.Add(ctx, row)
	if err == nil && !isAdded {
		err = errIDTaken
	}
	return row, err
}

// addUnique takes the key before it starts the job, because only then can it tell whether a cancelled twin is running.
// If a twin holds the key, the job is cancelled, so that the duplicate leaves a trace.
func (s *starter) addUnique(ctx context.Context, row *jobtable.Row) (*jobtable.Row, error) {
	row.Locate(s.event)
	row.Attempt = s.delivery.Attempt
	isAdded, twin, err := s.table.Add(ctx, row)
	if err == nil && twin != "" {
		row.Skip(describeTwin(twin))
		isAdded, _, err = s.table.Add(ctx, row)
	}
	switch {
	case err != nil:
		return nil, err
	case !isAdded:
		return nil, errIDTaken
	}
	return s.takeOver(ctx, row)
}

// isOver reports whether a job's event needs no more than an acknowledgement.
func isOver(r *jobtable.Row) bool {
	return r.Status == jobtable.Succeeded || r.Status == jobtable.Cancelled && !r.IsCancelRequested
}

// takeOver starts a job whose row the caller has just read.
func (s *starter) takeOver(ctx context.Context, old *jobtable.Row) (_ *jobtable.Row, err error) {
	if isOver(old) {
		return nil, errSkipped
	}
	if old.Status == jobtable.Running || old.Status == jobtable.Failed {
		if err := s.checkLease(ctx); err != nil {
			return nil, err
		}
	}
	if old.IsCancelRequested || old.IsErased {
		return nil, s.skipJob(ctx, old, "")
	}
	if old.IsUnique && old.UniqueKey == "" {
		old, err = s.takeKey(ctx, old)
		if err != nil {
			return nil, err
		}
	}
	isTwinStopping, err := s.table.HasStoppingTwin(ctx, old)
	if err != nil {
		return nil, err
	}
	if isTwinStopping {
		return nil, errTwinIsStopping
	}
	row := s.newRun(old)
	isSwapped, _, err := s.table.Swap(ctx, old, row)
	if err == nil && !isSwapped {
		err = errTakenOver
	}
	return row, err
}

// takeKey returns the row of a unique job that had failed, once it has its key again.
func (s *starter) takeKey(ctx context.Context, old *jobtable.Row) (*jobtable.Row, error) {
	row := *old
	row.WaitWithKey()
	isSwapped, twin, err := s.table.Swap(ctx, old, &row)
	switch {
	case err != nil:
		return nil, err
	case twin != "" && rheohook.Jobs.IsStrict(s.delivery): // a rejected event would block the twin behind it forever
		return nil, s.skipJob(ctx, old, describeTwin(twin))
	case twin != "":
		return nil, &twinError{twin}
	case !isSwapped:
		return nil, errTakenOver
	}
	return &row, nil
}

// twinError keeps a redriven job from running beside a newer one.
type twinError struct{ id string }

func (e *twinError) Error() string {
	return describeTwin(e.id) + "; redrive this one after it has finished"
}

// skipJob marks a job as cancelled, with no event left to come, and returns errSkipped if that has worked.
func (s *starter) skipJob(ctx context.Context, old *jobtable.Row, reason string) error {
	row := *old
	row.Locate(s.event)
	row.Skip(reason)
	isSwapped, _, err := s.table.Swap(ctx, old, &row)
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
func (s *starter) checkLease(ctx context.Context) error {
	holdsLease, err := rheohook.Jobs.HoldsLease(s.group, ctx, &s.delivery.Event)
	if err == nil && !holdsLease {
		return errTakenOver
	}
	return err
}

// pauseTimeout keeps the table's statements from counting towards the delivery's HandlerTimeout.
func pauseTimeout(d *rheo.Delivery) (resume func()) {
	pause := rheohook.Funcs.HandlerOf(d).BeginQueueing
	if pause == nil {
		return func() {}
	}
	return pause()
}
