package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/timing"
)

// Run runs the queue's jobs until ctx is cancelled, and then shuts down as [rheo.Consumer.Run] does. The options'
// Concurrency is the number of workers, which all priorities share, whereas RateLimit and MaxInFlight apply to each.
//
// Any handler will do. Run skips cancelled jobs, and keeps each job's row up to date around the handler and its
// middleware. No transaction is open meanwhile, and if the database is unreachable afterwards, the job waits to be saved
// instead of running again. By the time a policy's OnLastFailure is called, the job is [Failed] and its key is free. The
// function isn't called for a cancelled job. A job's last attempt is final even during an outage.
//
// Run also adds the periodic jobs from [Table.Repeat], and starts the last job of each batch that has finished. It
// finishes the jobs whose handlers don't learn of their end, such as a job that keeps crashing its process, and keeps
// cancelled jobs from using up a rate. For a table from [Open], it removes old jobs as well.
func (t *Table[X]) Run(ctx context.Context, handler rheo.Handler, options *rheo.ConsumerOptions) error {
	return t.NewConsumer(handler, options).Run(ctx)
}

// NewConsumer returns the consumer that [Table.Run] would run. Use it to run several queues with [rheo.RunAll], or to call
// [rheo.Consumer.Drain], which covers all priorities and the last job of every batch that has finished.
func (t *Table[X]) NewConsumer(handler rheo.Handler, options *rheo.ConsumerOptions) *rheo.Consumer {
	w := &workers{queue: t.queue, own: t.own, batches: newBatchWatcher(t.queue)}
	hasOneWorker := options != nil && options.Concurrency == 1
	pool := new(consumer.Pool)
	for _, class := range t.queue.list() {
		c := &companion{class: class, batches: w.batches, inPool: pool.AddClass(), hasOneWorker: hasOneWorker, hasOnlyJobs: t.queue.isFromOpen}
		c.consumer = rheo.NewConsumer(class.group, handler, options)
		rheohook.Jobs.Attach(c.consumer, queueParts{Companion: c, Class: c.inPool})
		w.companions = append(w.companions, c)
	}
	whole := new(rheo.Consumer)
	rheohook.Jobs.Attach(whole, queueParts{Queue: w})
	return whole
}

type queueParts = storehook.QueueParts[rheo.Delivery, rheo.DrainResult, rheo.Health]

// workers runs a consumer for each of a table's classes. It implements [storehook.Queue].
type workers struct {
	queue      *queue
	own        *class
	companions []*companion // the most urgent first
	batches    *batchWatcher
}

func (w *workers) Run(ctx context.Context) error {
	existing, err := w.prepare(ctx)
	for failures := 1; errkind.IsTemporary(err) && ctx.Err() == nil; failures++ {
		w.own.warn(ctx, cannotPrepare, err)
		timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		existing, err = w.prepare(ctx)
	}
	if err != nil && ctx.Err() == nil {
		return wrapError("run the queue "+w.own.stream.Name(), err)
	}
	ctx, tasks := newTaskGroup(ctx)
	for _, c := range existing {
		c.startRun(tasks)
	}
	tasks.start(w.batches.keepPublishing)
	stopAdding := w.queue.periodic.startAll(tasks.start)
	if w.queue.isFromOpen {
		for _, c := range w.companions {
			tasks.start(c.keepRemoving)
		}
		w.followSettings(ctx, tasks)
	}
	<-ctx.Done()
	stopAdding()
	return tasks.stop()
}

// followSettings rereads the retention, and starts the classes that other processes add, until ctx is cancelled.
func (w *workers) followSettings(ctx context.Context, tasks *taskGroup) {
	repeatAfterWait(ctx, sweepInterval, func(ctx context.Context) {
		existing, err := w.prepare(ctx)
		if err != nil {
			w.own.warn(ctx, cannotPrepare, err)
		}
		for _, c := range existing {
			if !c.isDeclared && !c.isRunning.Load() {
				c.startRun(tasks)
			}
		}
	})
}

func (c *companion) startRun(tasks *taskGroup) {
	c.inPool.ExpectRun()
	c.isRunning.Store(true)
	tasks.start(func(ctx context.Context) error {
		defer c.isRunning.Store(false)
		return c.excuseDeletion(c.consumer.Run(ctx))
	})
}

// excuseDeletion lets you delete the stream of a priority that no program asks for any more.
func (c *companion) excuseDeletion(err error) error {
	if !c.isDeclared && errors.Is(err, rheo.ErrNotFound) {
		return nil
	}
	return err
}

const cannotPrepare = "cannot read the queue's settings; trying again"

// prepare returns the classes to run. For a table from Open, it reads their retention.
func (w *workers) prepare(ctx context.Context) (existing []*companion, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	if !w.queue.isFromOpen {
		return w.companions, nil
	}
	var names []string
	for _, c := range w.companions {
		names = append(names, c.stream.Name())
	}
	streams, err := rheohook.Jobs.ReadStreams(w.own.stream.Client(), ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, c := range w.companions {
		maxAge, isRecorded := c.findMaxAge(streams)
		c.maxAge.Store(int64(maxAge))
		if isRecorded || c.isDeclared {
			existing = append(existing, c)
		}
	}
	return existing, nil
}

// findMaxAge returns false unless one of the streams is the class's own, and records it.
func (c *class) findMaxAge(streams []*jobtable.Stream) (maxAge time.Duration, isRecorded bool) {
	for _, stream := range streams {
		if stream.Name == c.stream.Name() && stream.HasQueue(c.table.Name, c.group.Name()) && stream.ClassOf() == c.classOf {
			return stream.MaxAge, true
		}
	}
	return 0, false
}

// Health is that of the queue's own consumer, unless another class has trouble.
func (w *workers) Health() (health rheo.Health) {
	inFlight := 0
	for _, c := range w.companions {
		if !c.isDeclared && !c.isRunning.Load() {
			continue
		}
		ofClass := c.consumer.Health()
		inFlight += ofClass.InFlight
		if health.Err == nil && (ofClass.Err != nil || c.class == w.own) {
			health = ofClass
		}
	}
	health.InFlight = inFlight
	return health
}
