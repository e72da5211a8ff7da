// Package rheosuture supervises consumers that come and go at run time, such as one per tenant. A [Supervisor]
// starts them, restarts them when they fail, and shuts them down gracefully when your program stops. It is built on
// suture (github.com/thejerf/suture/v4):
//
//	supervisor := rheosuture.New(nil)
//	if err := supervisor.Start(consumer); err != nil { // also works while Serve runs
//		return err
//	}
//	return supervisor.Serve(ctx)
//
// For a fixed set of consumers, use [rheo.RunAll], or add each one to your own suture supervisor with [Service].
package rheosuture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/thejerf/suture/v4"

	"github.com/rheo-go/rheo"
)

// Options configures a [Supervisor].
type Options struct {
	// Logger receives the supervisor's messages about its consumers. Default: [slog.Default].
	Logger *slog.Logger
	// StopTimeout limits how long Stop, or the end of Serve, waits for a consumer. It should be longer than the
	// consumer's own StopTimeout. Default: 30s.
	StopTimeout time.Duration
	// FailureBackoff is how long to wait before restarting a consumer that has failed five times in quick
	// succession. Default: 15s.
	FailureBackoff time.Duration
}

// Supervisor runs any number of consumers. It is safe for concurrent use. Call Serve to start it, or add it to another
// suture supervisor.
type Supervisor struct {
	options Options
	root    *suture.Supervisor

	mu       sync.Mutex
	services map[*rheo.Consumer]*service
}

// New returns a supervisor without consumers.
func New(options *Options) *Supervisor {
	var o Options
	if options != nil {
		o = *options
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.StopTimeout = cmp.Or(o.StopTimeout, 30*time.Second)
	o.FailureBackoff = cmp.Or(o.FailureBackoff, 15*time.Second)
	s := &Supervisor{options: o, services: make(map[*rheo.Consumer]*service)}
	s.root = suture.New("rheo consumers", s.newSpec(o.StopTimeout+time.Second))
	return s
}

func (s *Supervisor) newSpec(timeout time.Duration) suture.Spec {
	return suture.Spec{
		Timeout:        timeout,
		FailureBackoff: s.options.FailureBackoff,
		EventHook: func(e suture.Event) {
			s.options.Logger.Warn("consumer supervision", "event", e.String())
		},
	}
}

// Serve runs the consumers until ctx is cancelled, and returns once they have all shut down. Consumers that were
// added earlier with Start do not run until Serve is called.
func (s *Supervisor) Serve(ctx context.Context) error { return s.root.Serve(ctx) }

// Start adds a consumer to the supervisor. It returns [rheo.ErrInvalid] if the consumer was already added, and
// [rheo.ErrClosed] if Serve has returned.
func (s *Supervisor) Start(consumer *rheo.Consumer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.services[consumer] != nil {
		return fmt.Errorf("%w: the consumer was already started", rheo.ErrInvalid)
	}
	service := &service{consumer: consumer, onEnd: func() { s.removeConsumer(consumer) }}
	// Give each consumer its own supervisor, so that the backoff of one failing consumer doesn't delay the others.
	health := consumer.Health()
	own := suture.New(health.Stream+"/"+health.Group, s.newSpec(s.options.StopTimeout))
	own.Add(service)
	service.token = s.root.Add(own)
	if service.token == (suture.ServiceToken{}) {
		return fmt.Errorf("%w: the supervisor has ended", rheo.ErrClosed)
	}
	s.services[consumer] = service
	return nil
}

// Stop shuts a consumer down gracefully. It waits until the context's deadline at most, or for StopTimeout if there
// is no deadline. It returns [rheo.ErrNotFound] if the consumer does not belong to this supervisor.
func (s *Supervisor) Stop(ctx context.Context, consumer *rheo.Consumer) error {
	s.mu.Lock()
	service := s.services[consumer]
	delete(s.services, consumer)
	s.mu.Unlock()
	if service == nil {
		return fmt.Errorf("%w: the consumer was not started, or has ended", rheo.ErrNotFound)
	}
	service.stopped.Store(true)
	timeout := s.options.StopTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	if timeout <= 0 {
		return context.DeadlineExceeded
	}
	err := s.root.RemoveAndWait(service.token, timeout)
	if err == nil || errors.Is(err, suture.ErrSupervisorNotRunning) || errors.Is(err, suture.ErrSupervisorNotStarted) {
		return nil
	}
	return fmt.Errorf("stop a consumer: %w", err)
}

// Consumers returns the consumers that the supervisor runs, in no particular order.
func (s *Supervisor) Consumers() []*rheo.Consumer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.services))
}

// removeConsumer forgets a consumer that has ended and won't be restarted.
func (s *Supervisor) removeConsumer(consumer *rheo.Consumer) {
	s.mu.Lock()
	service := s.services[consumer]
	delete(s.services, consumer)
	s.mu.Unlock()
	if service != nil {
		_ = s.root.Remove(service.token) // the consumer has ended, so there is nothing to wait for
	}
}
