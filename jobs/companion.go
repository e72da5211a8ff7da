package jobs

import (
	"cmp"
	"context"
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
	workers      *workers
	runTasks     atomic.Pointer[taskGroup] // those of the queue's Run, while that is running the class
	hasOneWorker bool
	settings     atomic.Pointer[jobtable.Stream] // nil unless the table is from Open and the class exists

	// consumed is the stream of the consumer's current run, which ends if that stream is deleted. A late handler must
	// not add its job to a new stream of the same name.
	consumed atomic.Pointer[jobtable.Stream]
	finding  sync.Mutex
	unended  unendedEvents

	mu     sync.Mutex
	chores *taskGroup      // runs what the client's loops dispatch; nil unless the consumer is running
	noted  map[string]bool // the last jobs of the batches to check
	busy   sync.Map        // the warnings of the running chores

	// Each of these belongs to one kind of chore.
	letters    letterSummary
	sweeps     []*jobtable.Sweep
	sweptState string // from readStates, as of the last sweep, unless that has found something
	removals   []*jobtable.Removal
	keptAllAt  atomic.Pointer[jobtable.Stream] // the settings with which no expired job could be removed
	finishedAt atomic.Int64                    // of this process's latest job, in microseconds; 0 once that has expired

	// planCleanUp sets these for a drain.
	isThorough  atomic.Bool
	discardedAt atomic.Int64 // in Unix seconds
}

// Start implements [storehook.Companion].
func (c *companion) Start(ctx context.Context) (stop func()) {
	c.consumed.Store(nil)
	c.workers.batchlessIn.Store(0)
	_, chores := newTaskGroup(ctx)
	c.setChores(chores)
	c.findBackground().join(ctx, c)
	return func() {
		c.setChores(nil)
		_ = chores.stop() // they log their errors
		c.findBackground().leave(c)
	}
}

func (c *companion) setChores(chores *taskGroup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.chores = chores
}

// findStreamID returns "" if the class has never been seen to exist.
func (c *companion) findStreamID() string {
	if stream := cmp.Or(c.consumed.Load(), c.settings.Load(), c.known.Load()); stream != nil {
		return stream.ID
	}
	return ""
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

// Handle implements [storehook.Companion].
func (c *companion) Handle(ctx context.Context, d *rheo.Delivery, work handlerWork) error {
	if c.isJob(d) {
		return c.Record(ctx, d, work)
	}
	result := work(ctx, d, nil)
	if result != nil {
		c.unended.add(&d.Event)
	} else if rheohook.Jobs.LeaseOf(d).IsIgnored() {
		result = c.cancelIgnored(ctx, d)
	}
	return result
}

// isJob is false for an event that is a job only if it reaches a handler from [Handle].
func (c *companion) isJob(d *rheo.Delivery) bool {
	isMarked := d.Metadata[jobtable.UniqueEntry] != "" || d.Metadata[jobtable.PeriodicEntry] != ""
	return c.workers.queue.isFromOpen || isMarked || jobtable.IsInserted(c.stream.Name(), d.ID)
}

// Record implements [storehook.Recorder].
func (c *companion) Record(ctx context.Context, d *rheo.Delivery, work handlerWork) error {
	batchID := d.Metadata[batchEntry]
	isAcknowledged := false // the handler may call runtime.Goexit
	defer func() {
		if isAcknowledged {
			c.finishedAt.Store(time.Now().UnixMicro())
		} else {
			c.unended.add(&d.Event)
		}
		if batchID != "" {
			c.noteBatch(batchID)
		}
	}()
	result := c.newRun(d, c).record(ctx, work)
	isAcknowledged = result == nil
	return result
}

// cancelIgnored ends the job of an event that has a row from the time before its type was routed to [rheo.Ignore].
func (c *companion) cancelIgnored(ctx context.Context, d *rheo.Delivery) error {
	stream, err := c.findStream(ctx)
	var rows []*jobtable.Row
	if err == nil {
		rows, err = c.table.FindRows(ctx, stream, c.group.Name(), []*match.Event{(*match.Event)(&d.Event)})
	}
	if err != nil {
		c.warn(ctx, "cannot look up the job of an ignored event; trying again", err)
		return rheo.Release(time.Second)
	}
	if len(rows) == 0 {
		return nil
	}
	return c.Record(ctx, d, func(context.Context, *rheo.Delivery, storehook.JobRun) error { return nil })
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
		switch {
		case slot.Row != nil:
			areOver[i] = isOver(slot.Row)
		case slot.IsDuplicate:
			areOver[i] = true
		default:
			areOver[i] = c.newRun(deliveries[i], c).cancelDuplicate(ctx, stream, slot.ID)
		}
	}
	return areOver
}
