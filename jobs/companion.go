package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
)

// companion is what a table adds to the consumer of one class. It implements [storehook.Companion].
type companion struct {
	*class
	consumer     *rheo.Consumer
	inPool       *consumer.Class
	batches      *batchWatcher
	isRunning    atomic.Bool
	hasOneWorker bool

	// These are set only for a table from Open.
	maxAge         atomic.Int64 // the stream's
	formerAttempts atomic.Int64
	formerTimeout  time.Duration

	// consumed is the stream of the consumer's current run, which ends if that stream is deleted. A late handler must
	// not add its job to a new stream of the same name.
	consumed atomic.Pointer[jobtable.Stream]
	finding  sync.Mutex
	unended  unendedEvents
}

func (c *companion) Start(ctx context.Context) (stop func()) {
	c.consumed.Store(nil)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { c.keepReconciling(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (c *companion) findStream(ctx context.Context) (*jobtable.Stream, error) {
	if stream := c.consumed.Load(); stream != nil {
		return stream, nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	c.finding.Lock()
	defer c.finding.Unlock()
	if stream := c.consumed.Load(); stream != nil {
		return stream, nil
	}
	stream, err := c.refreshStream(ctx)
	c.consumed.Store(stream)
	return stream, err
}

// Handle saves a postponed success, whatever the middleware has made of it.
func (c *companion) Handle(ctx context.Context, d *rheo.Delivery, next func(context.Context, *rheo.Delivery) error) (err error) {
	batchID := d.Metadata[batchEntry]
	c.restoreTimeout(d)
	state := &call{consumer: c, ctx: ctx}
	isUnended := true // next may call runtime.Goexit or panic
	defer func() {
		if save := state.end(); save != nil {
			rheohook.Jobs.FreeWorker(d)
			err = cmp.Or(err, save())
		}
		if isUnended || err != nil {
			c.unended.add(&d.Event)
		}
		if batchID != "" {
			c.batches.note(batchID)
		}
	}()
	err = c.callHandler(context.WithValue(ctx, callKey{}, state), state, d, next)
	isUnended = false
	return err
}

// callHandler keeps the row up to date if the delivery doesn't reach a handler from [Handle].
func (c *companion) callHandler(ctx context.Context, state *call, d *rheo.Delivery, next func(context.Context, *rheo.Delivery) error) error {
	watched, isIgnored := storehook.WatchIgnored(ctx)
	err := next(watched, d)
	isInserted := jobtable.IsInserted(c.stream.Name(), d.ID)
	switch {
	case state.hasRow.Load():
	case rheo.IsFailure(err) && (isInserted || rheohook.Jobs.IsRefusal(err)):
		failure := err
		err = c.handleJob(ctx, d, func(context.Context, *rheo.Delivery) error { return failure })
	case err != nil:
	case isIgnored.Load():
		err = c.handleJob(ctx, d, markIgnored)
	case isInserted:
		c.warn(ctx, "a job has ended without jobs.Handle, so it can't be cancelled and its row is out of date",
			fmt.Errorf("%w: register the type %q with jobs.Handle", rheo.ErrInvalid, d.Type))
	}
	return err
}

var errIgnored = errors.New("the program ignores jobs of this type")

// markIgnored stands in for the handler of a job that has been routed to rheo.Ignore.
func markIgnored(ctx context.Context, _ *rheo.Delivery) error {
	ctx.Value(runKey{}).(*run).isIgnored = true
	return nil
}

// SkipFinished returns nil after an error, because the handlers will skip those jobs too.
func (c *companion) SkipFinished(ctx context.Context, deliveries []*rheo.Delivery) []bool {
	ctx, cancel := context.WithTimeout(ctx, saveGrace)
	defer cancel()
	stream, err := c.findStream(ctx)
	if err != nil {
		return nil
	}
	events := make([]*match.Event, len(deliveries))
	for i, d := range deliveries {
		events[i] = (*match.Event)(&d.Event)
	}
	slots, err := c.table.FindSlots(ctx, stream, c.group.Name(), events)
	if err != nil {
		return nil
	}
	var cancelled []*jobtable.Row
	eventOf := make(map[string]*match.Event)
	for i, slot := range slots {
		if slot.Row != nil && slot.Row.Status == jobtable.Cancelled && slot.Row.IsCancelRequested {
			cancelled = append(cancelled, slot.Row)
			eventOf[slot.ID] = events[i]
		}
	}
	_, _, _ = jobtable.TryEdits(ctx, cancelled, func(r *jobtable.Row) bool { // a row that stays as it is doesn't count as over
		r.Locate(eventOf[r.ID])
		r.Skip("")
		return true
	})
	areOver := make([]bool, len(slots))
	for i, slot := range slots {
		areOver[i] = slot.Row != nil && isOver(slot.Row)
	}
	return areOver
}
