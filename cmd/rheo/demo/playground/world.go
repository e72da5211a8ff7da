package playground

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
)

// A single goroutine runs the playground: it appends earthquakes, handles clicks and publishes snapshots. The consumers
// run concurrently, as they would in a service.

const (
	partitions      = 4
	pastQuakes      = 160 // already in the log when the page opens
	firstConsumers  = 3
	maxConsumers    = 5
	maxWaiting      = 400 // arrivals pause at this backlog, because the page can't draw more
	arrivalInterval = 700 * time.Millisecond
	drawInterval    = 100 * time.Millisecond
)

// silentLogger hides the warnings about things that visitors break on purpose.
var silentLogger = slog.New(slog.DiscardHandler)

// world is the playground's state, which all visitors share.
type world struct {
	store  notifyingStore
	client *rheo.Client
	alarms *rheo.Group
	week   []quake

	actions   chan action
	latest    atomic.Pointer[snapshot]
	processes sync.WaitGroup
	failures  chan error // errors from the consumers

	// These fields are shared with the handlers.
	warnings     warnings
	isSMSDown    atomic.Bool
	isAlaskaDown atomic.Bool
	fixedThrough atomic.Int64 // broken events up to this number have been fixed

	// These fields belong to the goroutine of run.
	log        [partitions][]*entry // the events that the page shows
	newest     quake
	consumers  []*consumer
	story      string // explains what just happened; *this* is bold
	isPaused   bool   // no earthquakes arrive
	wantsCrash bool   // crash the next consumer that starts a warning
}

func newWorld(ctx context.Context, s notifyingStore) (*world, error) {
	week, err := readWeek()
	if err != nil {
		return nil, err
	}
	w := &world{
		store: s, client: rheo.New(s, &rheo.Options{Logger: silentLogger}), week: week,
		actions: make(chan action), failures: make(chan error, 1),
	}
	quakes, err := w.client.EnsureStream(ctx, "quakes", &rheo.StreamConfig{Partitions: partitions, MaxEvents: 10_000})
	if err != nil {
		return nil, err
	}
	w.alarms, err = quakes.EnsureGroup(ctx, "alarms", &rheo.GroupConfig{
		Ordering: rheo.OrderingKey, MaxAttempts: -1, MinRetryDelay: 2 * time.Second, MaxRetryDelay: 3 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	if err := w.fillPast(ctx); err != nil {
		return nil, err
	}
	if err := w.publishSnapshot(ctx); err != nil {
		return nil, err
	}
	return w, nil
}

// fillPast appends and handles the week's first earthquakes, so that the page doesn't start empty.
func (w *world) fillPast(ctx context.Context) error {
	past := make([]quake, pastQuakes)
	for i := range past {
		past[i] = w.takeQuake()
	}
	if err := w.appendQuakes(ctx, past...); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	return rheo.NewConsumer(w.alarms, rheo.HandleJSON(func(_ context.Context, _ *rheo.Delivery, q quake) error {
		w.warnings.add(q.Number)
		if w.warnings.len() == pastQuakes {
			stop()
		}
		return nil
	}), nil).Run(ctx)
}

// run runs the playground until ctx is cancelled or the store fails, and then waits for the consumers to stop.
func (w *world) run(ctx context.Context) error {
	defer w.processes.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for range firstConsumers {
		w.addConsumer(ctx)
	}
	arrival := time.NewTimer(0)
	defer arrival.Stop()
	draw := time.NewTicker(drawInterval)
	defer draw.Stop()
	var err error
	for err == nil && ctx.Err() == nil {
		select {
		case <-arrival.C:
			arrival.Reset(varyDuration(arrivalInterval))
			if !w.isPaused && w.latest.Load().Waiting < maxWaiting {
				err = w.appendQuakes(ctx, w.takeQuake())
			}
		case <-draw.C:
			if w.wantsCrash {
				w.crashBusyConsumer()
			}
			err = w.publishSnapshot(ctx)
		case a := <-w.actions:
			err = w.runAction(ctx, a)
		case err = <-w.failures:
		case <-ctx.Done():
		}
	}
	if ctx.Err() == nil {
		return err
	}
	return nil
}

// takeQuake returns the next earthquake, wrapping around at the end of the week.
func (w *world) takeQuake() quake {
	taken := w.newest.Number
	w.newest = w.week[taken%int64(len(w.week))]
	w.newest.Number = taken + 1
	return w.newest
}

func (w *world) appendQuakes(ctx context.Context, quakes ...quake) error {
	events := make([]rheo.Event, len(quakes))
	for i := range quakes {
		events[i] = newEvent(&quakes[i])
	}
	stored, err := w.alarms.Stream().Append(ctx, events...)
	if err != nil {
		return err
	}
	for i := range stored {
		p := stored[i].Partition
		w.log[p] = append(w.log[p], &entry{Sequence: stored[i].Sequence, quake: quakes[i]})
	}
	return nil
}

func (w *world) setStory(format string, args ...any) { w.story = fmt.Sprintf(format, args...) }

// varyDuration adds up to 25% jitter in either direction.
func varyDuration(d time.Duration) time.Duration { return d*3/4 + rand.N(d/2) }

// warnings records which earthquakes a handler has sent a warning for. It is independent of the store, so that the page
// would reveal a lost event.
type warnings struct {
	sent  sync.Map
	count atomic.Int64
}

func (w *warnings) add(number int64) {
	if _, isRepeated := w.sent.LoadOrStore(number, true); !isRepeated {
		w.count.Add(1)
	}
}

func (w *warnings) contains(number int64) bool {
	_, ok := w.sent.Load(number)
	return ok
}

func (w *warnings) len() int64 { return w.count.Load() }
