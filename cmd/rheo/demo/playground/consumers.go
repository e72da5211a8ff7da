package playground

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Visitors can crash a consumer, although all consumers run in this process. To simulate that, each has its own wrapper
// around the store, which refuses to renew or settle leases after a crash. The store then sees the same as with a
// killed process: a lease that expires.

const (
	leaseDuration  = 6 * time.Second
	warningTime    = time.Second
	slowFactor     = 5
	brokenAttempts = 3 // attempts before a broken event is rejected
)

// A consumer is a card on the page. It gets a new process each time it is started.
type consumer struct {
	name      string
	isSlow    atomic.Bool
	isRunning bool
	starts    int
	process   *process
}

// process simulates a service's process. It wraps the store for that process's own client.
type process struct {
	notifyingStore
	name      string
	stop      context.CancelFunc
	isCrashed atomic.Bool
	job       atomic.Pointer[job] // nil while the handler is idle
}

type notifyingStore interface {
	rheo.Store
	store.Notifier
}

// job is a warning that is being sent.
type job struct {
	text  string
	began time.Time
	takes time.Duration
}

func (w *world) addConsumer(ctx context.Context) *consumer {
	c := &consumer{name: string(rune('A' + len(w.consumers)))}
	w.consumers = append(w.consumers, c)
	w.startConsumer(ctx, c)
	return c
}

func (w *world) startConsumer(ctx context.Context, c *consumer) {
	running, stop := context.WithCancel(ctx)
	c.starts++
	p := &process{notifyingStore: w.store, name: fmt.Sprintf("%s-%d", c.name, c.starts), stop: stop}
	c.process = p
	c.isRunning = true
	client := rheo.New(p, &rheo.Options{ProcessName: p.name, Logger: silentLogger})
	alarms := client.Stream(w.alarms.Stream().Name()).Group(w.alarms.Name())
	handler := rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, q quake) error {
		if w.isAlaskaDown.Load() && strings.HasSuffix(q.Place, "Alaska") {
			return errors.New("the mobile network of Alaska refuses the connection")
		}
		if err := p.runJob(ctx, c.newJob(&q, d.Attempt)); err != nil {
			return err
		}
		return w.sendWarning(&q, d.Attempt)
	})
	// One event at a time is easy to follow. IgnoreOutages disables the circuit breaker, so that the consumers continue
	// as soon as the SMS service is back.
	options := &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1, IgnoreOutages: true}
	w.processes.Go(func() {
		if err := rheo.NewConsumer(alarms, handler, options).Run(running); err != nil && !p.isCrashed.Load() {
			select {
			case w.failures <- err:
			default: // another failure is already stopping the playground
			}
		}
	})
}

func (c *consumer) newJob(q *quake, attempt int) *job {
	j := &job{text: describeQuake(q), began: time.Now(), takes: varyDuration(warningTime)}
	if attempt > 1 {
		j.text += fmt.Sprintf(" (attempt %d)", attempt)
	}
	if c.isSlow.Load() {
		j.takes *= slowFactor
	}
	return j
}

// stop shuts the consumer down gracefully.
func (c *consumer) stop() {
	c.isRunning = false
	c.process.stop()
}

// crash stops the consumer without letting it settle its lease.
func (c *consumer) crash() {
	c.process.isCrashed.Store(true)
	c.stop()
}

// runJob simulates the job by sleeping.
func (p *process) runJob(ctx context.Context, j *job) error {
	p.job.Store(j)
	defer p.job.Store(nil)
	select {
	case <-time.After(j.takes):
	case <-ctx.Done():
		return ctx.Err()
	}
	if p.isCrashed.Load() {
		return errCrashed
	}
	return nil
}

func (w *world) sendWarning(q *quake, attempt int) error {
	if _, ok := q.Magnitude.(float64); !ok && q.Number > w.fixedThrough.Load() {
		err := fmt.Errorf("magnitude %q is not a number", q.Magnitude)
		if attempt >= brokenAttempts {
			return rheo.Reject(err)
		}
		return err
	}
	if w.isSMSDown.Load() {
		return errors.New("the SMS service does not answer")
	}
	w.warnings.add(q.Number)
	return nil
}

var errCrashed = fmt.Errorf("%w: the process has crashed", rheo.ErrClosed)

// Capabilities shortens leases, so that visitors can watch them expire.
func (p *process) Capabilities() store.Capabilities {
	c := p.notifyingStore.Capabilities()
	c.Timing = store.Timing{LeaseDuration: leaseDuration, PollInterval: 250 * time.Millisecond}
	return c
}

// Renew fails after a crash, so that the lease expires.
func (p *process) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	if p.isCrashed.Load() {
		return nil, errCrashed
	}
	return p.notifyingStore.Renew(ctx, r)
}

// Settle fails after a crash, so that the consumer cannot release its event.
func (p *process) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if p.isCrashed.Load() {
		return nil, errCrashed
	}
	return p.notifyingStore.Settle(ctx, r)
}
