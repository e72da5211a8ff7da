package jobs

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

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
	w := &workers{queue: t.queue, own: t.own}
	hasOneWorker := options != nil && options.Concurrency == 1
	pool := new(consumer.Pool)
	for _, class := range t.queue.list() {
		c := &companion{
			class: class, workers: w, inPool: pool.AddClass(), hasOneWorker: hasOneWorker,
			noted: make(map[string]bool), removals: jobtable.NewRemovals(jobtable.FinishedStatuses...),
			sweeps: newSweeps(sweptStatuses...),
		}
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

	hasPublished atomic.Bool  // the last job of a batch
	batchlessIn  atomic.Int64 // the period in which a survey has found no waiting jobs
}

func (w *workers) Run(ctx context.Context) error {
	err := w.prepare(ctx)
	for failures := 1; errkind.IsTemporary(err) && ctx.Err() == nil; failures++ {
		w.own.warn(ctx, cannotPrepare, err)
		timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		err = w.prepare(ctx)
	}
	if err != nil && ctx.Err() == nil {
		return wrapError("run the queue "+w.own.stream.Name(), err)
	}
	ctx, tasks := newTaskGroup(ctx)
	for _, c := range w.listExisting() {
		c.startRun(tasks)
	}
	stopAdding := w.queue.periodic.startAll(tasks.start)
	<-ctx.Done()
	stopAdding()
	return tasks.stop()
}

// followSettings rereads the retention, and starts the classes that other processes add.
func followSettings(ctx context.Context, members []*companion) error {
	owners := filter(members, func(c *companion) bool { return c.isCleanedUp() && c.class == c.workers.own })
	if err := readSettings(ctx, listSiblings(owners)); err != nil {
		return err
	}
	for _, owner := range owners {
		owner.dispatch(cannotPrepare, func(context.Context) error { // the queue's Run waits for this, so its tasks can't end
			for _, c := range owner.workers.listExisting() {
				if tasks := owner.runTasks.Load(); tasks != nil && !c.isDeclared && c.runTasks.Load() == nil {
					c.startRun(tasks)
				}
			}
			return nil
		})
	}
	return nil
}

// isCleanedUp reports whether Run is running the class for a table from Open.
func (c *companion) isCleanedUp() bool { return c.workers.queue.isFromOpen && c.runTasks.Load() != nil }

func (c *companion) startRun(tasks *taskGroup) {
	c.inPool.ExpectRun()
	c.runTasks.CompareAndSwap(nil, tasks) // a second Run is about to be refused
	tasks.start(func(ctx context.Context) error {
		defer c.runTasks.CompareAndSwap(tasks, nil)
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

// prepare reads the settings of a table from Open.
func (w *workers) prepare(ctx context.Context) error {
	if !w.queue.isFromOpen {
		return nil
	}
	return readSettings(ctx, w.companions)
}

func (w *workers) listExisting() []*companion {
	return filter(w.companions, func(c *companion) bool { return c.isDeclared || c.settings.Load() != nil })
}

// readSettings takes one call for any number of classes.
func readSettings(ctx context.Context, companions []*companion) error {
	if len(companions) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	streams, err := rheohook.Jobs.ReadStreams(companions[0].stream.Client(), ctx, nameStreams(companions)...)
	if err != nil {
		return err
	}
	for _, c := range companions {
		c.settings.Store(c.findOwn(streams))
	}
	return nil
}

// listSiblings returns all classes of the companions' queues.
func listSiblings(companions []*companion) (all []*companion) {
	for _, c := range companions {
		all = append(all, c.workers.companions...)
	}
	return all
}

func nameStreams(companions []*companion) (names []string) {
	for _, c := range companions {
		names = append(names, c.stream.Name())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// findOwn returns nil unless one of the streams is the class's own, and records it.
func (c *class) findOwn(streams []*jobtable.Stream) *jobtable.Stream {
	for _, stream := range streams {
		if stream.Name == c.stream.Name() && stream.HasQueue(c.table.Name, c.group.Name()) && stream.ClassOf() == c.classOf {
			return stream
		}
	}
	return nil
}

// Health is that of the queue's own consumer, unless another class has trouble.
func (w *workers) Health() (health rheo.Health) {
	inFlight := 0
	for _, c := range w.companions {
		if !c.isDeclared && c.runTasks.Load() == nil {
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
