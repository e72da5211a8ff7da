package jobs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Before a handler runs, its job's row must say so. For an inserted job that is waiting, one statement does that. In
// every other case we read the row and decide: the event may have no row yet, its job may have finished, or another run
// may have it.

var (
	errTakenOver = fmt.Errorf("%w: another run has changed the job", rheo.ErrStaleLease)
	errSkipped   = errors.New("the job has finished") // its event only needs to be acknowledged
)

// startJob marks the delivery's job as running, and returns its ID and version.
func (q *queue) startJob(ctx context.Context, d *rheo.Delivery) (id string, version int64, err error) {
	defer pauseTimeout(d)()
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	id = q.jobID(d.ID)
	version = rand.Int64()
	q.running.awaitSave(ctx, id)
	if id == d.ID {
		isStarted, err := q.db.startWaiting(ctx, d, version)
		if err != nil || isStarted {
			return id, version, err
		}
	}
	id, r, err := q.findRecordOf(ctx, &d.Event)
	switch {
	case err != nil:
	case r == nil:
		err = q.addRunning(ctx, d, id, version)
	case r.version == version: // the first statement has worked, but its reply was lost
	default:
		err = q.takeOver(ctx, d, r, version)
	}
	return id, version, err
}

// findRecordOf returns the ID of a logged event's job, and its row or nil. The usual ID may be taken by another group
// or another event, because a stream can have an ID in several partitions, and accepts it again after retention.
func (q *queue) findRecordOf(ctx context.Context, e *rheo.Event) (id string, r *record, err error) {
	id = q.jobID(e.ID)
	r, err = q.db.findRecord(ctx, id)
	if err != nil || r == nil {
		return id, nil, err
	}
	isSameEvent := r.partition == e.Partition && r.sequence == e.Sequence || r.sequence == 0 && (r.Key == e.Key || r.isErased())
	if isSameEvent && r.Stream == q.stream.Name() && r.group == q.group.Name() {
		return id, r, nil
	}
	id = fmt.Sprintf("%s#%s/%d/%d", id, q.group.Name(), e.Partition, e.Sequence)
	r, err = q.db.findRecord(ctx, id)
	return id, r, err
}

// addRunning gives a row to an event from Append, Schedule or Repeat.
func (q *queue) addRunning(ctx context.Context, d *rheo.Delivery, id string, version int64) error {
	r := q.newRecord(id, &d.Event, d.Timestamp)
	r.Status = Running
	r.Attempt = d.Attempt
	r.version = version
	r.partition = d.Partition
	r.sequence = d.Sequence
	isAdded, err := q.db.addRecord(ctx, r)
	switch {
	case err != nil:
		return err
	case !isAdded:
		return errTakenOver
	case r.Status == Cancelled:
		return errSkipped
	}
	return nil
}

// takeOver starts a job whose row the caller has just read.
func (q *queue) takeOver(ctx context.Context, d *rheo.Delivery, r *record, version int64) error {
	if r.Status == Succeeded || r.Status == Cancelled && !r.isCancelRequested {
		return errSkipped
	}
	if r.Status == Running || r.Status == Failed {
		if err := q.checkLease(ctx, d); err != nil {
			return err
		}
	}
	if r.isCancelRequested {
		return q.skipJob(ctx, r, nil)
	}
	needsKey := r.isUnique && r.Status == Failed // it was redriven
	write := q.db.write
	if needsKey {
		write = q.db.writeLocking
	}
	r.Status = Running
	var twin string
	var rows int64
	err := write(ctx, func(ctx context.Context, s session) (err error) {
		if needsKey {
			twin, err = s.takeKey(ctx, r)
		}
		if err == nil && twin == "" {
			rows, err = s.exec(ctx, "take_over", r.ID, version, d.Attempt, d.Partition, d.Sequence, time.Now().UnixMicro(), r.heldKey(), r.version)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case twin != "" && rheohook.Jobs.IsStrict(d): // a rejected event would block the twin behind it forever
		reason := describeTwin(twin)
		return q.skipJob(ctx, r, &reason)
	case twin != "":
		return &twinError{twin}
	case rows == 0:
		return errTakenOver
	}
	return nil
}

// twinError keeps a redriven job from running beside a newer one.
type twinError struct{ id string }

func (e *twinError) Error() string {
	return describeTwin(e.id) + "; redrive this one after it has finished"
}

// skipJob marks a job as cancelled, with no event left to come, and returns errSkipped if that has worked.
func (q *queue) skipJob(ctx context.Context, r *record, reason *string) error {
	isSaved, err := q.db.save(ctx, &change{id: r.ID, from: r.version, to: rand.Int64(), status: Cancelled, failure: reason})
	switch {
	case err != nil:
		return err
	case !isSaved:
		return errTakenOver
	}
	return errSkipped
}

// checkLease keeps a process that stalled after its fetch from taking the row away from the run that has replaced it.
// If the lease is lost after this check, the row's version decides the race.
func (q *queue) checkLease(ctx context.Context, d *rheo.Delivery) error {
	state, err := q.group.StateOf(ctx, d.Event)
	if err == nil && (state.State != rheo.StateInFlight || state.Consumer != q.process) {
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
