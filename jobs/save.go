package jobs

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

const (
	// maxCallTime ends a call to a server that has vanished without closing the connection.
	maxCallTime = 30 * time.Second
	// saveGrace is how long a run keeps trying to save after a shutdown, a timeout or the loss of its lease.
	saveGrace     = 5 * time.Second
	maxErrorBytes = 8 << 10
)

var saveBackoff = timing.Backoff{Min: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// change gives a job a new status, if its row still has the version from.
type change struct {
	id              string
	from, to        int64
	status          Status
	failure, result *string // nil keeps what the row has
}

func (c *change) listValues() []any {
	overridesCancel := c.status == Succeeded || c.status == Cancelled
	return []any{c.id, c.from, c.to, string(c.status), c.failure, c.result, overridesCancel, c.status.isFinished(), time.Now().UnixMicro()}
}

func (c *change) setFailure(text string) {
	text = cleanText(text[:min(len(text), maxErrorBytes)])
	c.failure = &text
}

// save also refuses the change if somebody has asked to cancel the job, unless the job has succeeded or is cancelled.
func (db *database) save(ctx context.Context, c *change) (isSaved bool, err error) {
	return db.update(ctx, "save", c.listValues()...)
}

// saveUntilEnd saves the run's outcome, and returns the status that the job has afterwards. It keeps trying for as
// long as the handler's context lasts, because giving up would run the job again.
func (r *run) saveUntilEnd(ctx context.Context, status Status, failure error) (Status, error) {
	defer pauseTimeout(r.delivery)()
	saving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(saveGrace, cancel) })
	defer stop()

	c := &change{id: r.id, from: r.version, to: rand.Int64(), status: status, result: r.result.Load()}
	if failure != nil {
		c.setFailure(failure.Error())
	}
	if r.queue.db.saveWithOthers(saving, c) {
		return status, nil
	}
	for failures := 1; ; failures++ {
		saved, err := r.queue.db.saveOrCancel(saving, c)
		if err == nil || errors.Is(err, errTakenOver) || saving.Err() != nil {
			return saved, err
		}
		r.queue.warn(saving, "cannot save a job; trying again", err)
		timing.WaitUnlessEnded(saveBackoff.Delay(failures), saving.Done())
	}
}

// saveOrCancel turns the change into a cancellation if somebody has asked for one.
func (db *database) saveOrCancel(ctx context.Context, c *change) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	isSaved, err := db.save(ctx, c)
	if err != nil {
		return "", err
	}
	if isSaved {
		return c.status, nil
	}
	r, err := db.findRecord(ctx, c.id)
	switch {
	case err != nil:
		return "", err
	case r == nil:
		return "", errTakenOver
	case r.isCancelRequested && (r.version == c.from || r.version == c.to) && c.status != Cancelled:
		c.status = Cancelled
		return db.saveOrCancel(ctx, c)
	case r.version == c.to, r.Status == Succeeded, r.Status == Cancelled: // such as by the handler's own transaction
		return r.Status, nil
	}
	return "", errTakenOver
}
