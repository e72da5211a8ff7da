package simulation

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testhook"
	"github.com/rheo-go/rheo/store/memstore"
)

// The names of the service's stream and group.
const (
	Stream = "orders"
	Group  = "send"
)

// patience is how long a simulation waits for unfinished events after the traffic ends. It exceeds MaxRetryDelay.
const patience = 70 * time.Minute

// Options says how to play an incident.
type Options struct {
	// IgnoreOutages is passed to [rheo.ConsumerOptions].
	IgnoreOutages bool
}

// service is the running state of an incident.
type service struct {
	t        *testing.T
	incident *Incident
	options  Options
	store    *memstore.Store
	start    time.Time
	running  sync.WaitGroup
	fetches  atomic.Int64
	leases   atomic.Int64

	mu          sync.Mutex // guards the fields below, and the events' mutable fields
	events      []*Event
	processes   map[int]*process
	starts      int
	failedCalls int
	progress    int           // successful calls, including steps
	waitEnds    time.Duration // end of the first delay that a trouble requested
	rateEnds    time.Duration // when the rate limit allows the next call after the last successful one
}

// Play plays the incident in simulated time, until each event is finished.
func Play(t *testing.T, incident Incident, options Options) (result Result) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, &incident, options)
		s.run(t.Context())
		result = s.measureResult()
		_ = sleep(t.Context(), time.Minute) // let the consumers' last timers fire
	})
	return result
}

func newService(t *testing.T, incident *Incident, options Options) *service {
	t.Helper()
	return &service{
		t:         t,
		incident:  incident,
		options:   options,
		store:     memstore.New(nil),
		start:     time.Now(),
		events:    incident.listEvents(),
		processes: make(map[int]*process),
	}
}

func (s *service) startService(ctx context.Context) *rheo.Group {
	stream, err := newClient(s.store, "producer").EnsureStream(ctx, Stream, &rheo.StreamConfig{Partitions: s.incident.Partitions})
	s.failOn(err)
	group, err := stream.EnsureGroup(ctx, Group, &s.incident.Config)
	s.failOn(err)
	for number := range s.incident.Processes {
		s.startProcess(ctx, number)
	}
	for _, restart := range s.incident.Restarts {
		s.running.Go(func() { s.restartProcess(ctx, restart) })
	}
	s.running.Go(func() { s.startDrains(ctx) })
	s.running.Go(func() { s.stopProcesses(ctx) })
	s.running.Go(func() { s.pauseGroup(ctx, group) })
	s.running.Go(func() { s.raiseLimits(ctx, stream) })
	return group
}

func (s *service) run(ctx context.Context) {
	defer s.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	group := s.startService(ctx)
	s.appendEvents(ctx, group.Stream())
	for s.now() < s.incident.Duration+patience {
		s.failOn(sleep(ctx, 10*time.Second))
		info, err := group.Info(ctx)
		s.failOn(err)
		if info.Unfinished == 0 {
			return
		}
	}
}

// appendEvents appends each event at its planned time, using its index as its ID.
func (s *service) appendEvents(ctx context.Context, stream *rheo.Stream) {
	var batch []rheo.Event
	for i, e := range s.events {
		event := rheo.Event{ID: strconv.Itoa(i), Key: s.incident.keyName(e), Type: typeName(e.Type)}
		if s.incident.EventAge > 0 {
			event.Timestamp = s.start.Add(e.Appended - s.incident.EventAge)
		}
		batch = append(batch, event)
		if i+1 < len(s.events) && s.events[i+1].Appended == e.Appended {
			continue
		}
		s.failOn(sleep(ctx, e.Appended-s.now()))
		for part := range slices.Chunk(batch, 1000) {
			s.failOn(s.publishEvents(ctx, stream, part))
		}
		batch = nil
	}
}

// keyName returns an event's key, which is empty in a service without keys.
func (in *Incident) keyName(e *Event) string {
	if in.Traffic.Keys == 0 {
		return ""
	}
	return "customer-" + strconv.Itoa(e.Key)
}

func (s *service) publishEvents(ctx context.Context, stream *rheo.Stream, events []rheo.Event) error {
	if !s.incident.IsScheduled {
		_, err := stream.Append(ctx, events...)
		return err
	}
	scheduled := make([]rheo.ScheduledEvent, len(events))
	for i := range events {
		scheduled[i] = rheo.ScheduledEvent{Event: events[i], At: time.Now().Add(time.Second)}
	}
	_, err := stream.Schedule(ctx, scheduled...)
	return err
}

var errTrouble = errors.New("the service has failed")

func (s *service) handleEvent(ctx context.Context, d *rheo.Delivery, process int) error {
	index, err := strconv.Atoi(d.ID)
	if err != nil {
		return err
	}
	e := s.events[index]
	began := s.now()
	callTime, outcome := s.beginCall(e, process)
	err = sleep(ctx, callTime)

	s.mu.Lock()
	defer s.mu.Unlock()
	e.progressUntil = 0
	if err != nil {
		return err
	}
	if outcome != nil {
		s.failedCalls++
		e.isRejected = errors.Is(outcome, errRejected)
		return outcome
	}
	s.progress++
	if len(d.Progress) < s.incident.Steps {
		return rheo.Continue(d.Progress + ".")
	}
	if !e.IsDone {
		e.IsDone = true
		e.Began = began
		e.process = process
	}
	return nil
}

// beginCall counts a call and decides its duration and outcome.
func (s *service) beginCall(e *Event, process int) (callTime time.Duration, outcome error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	callTime, outcome = s.chooseOutcome(e, process)
	e.Calls++
	if rate := s.incident.Config.Rate; rate.Events > 0 && outcome == nil {
		s.rateEnds = s.now() + rate.Per/time.Duration(rate.Events)
	}
	const callLimit = 10 * time.Minute
	if outcome == nil || callTime > callLimit {
		e.progressUntil = s.now() + callLimit
	}
	return callTime, outcome
}

func (s *service) chooseOutcome(e *Event, process int) (callTime time.Duration, outcome error) {
	in := s.incident
	now := s.now()
	if p := in.Pause; p.IsThrottle && p.From <= now && now < p.Until && p.concerns(e) {
		if p.IsOfKey {
			return 0, rheo.Throttle(p.Until - now)
		}
		return 0, rheo.ThrottleGroup(p.Until - now)
	}
	if in.FirstWait > 0 && e.Calls == 0 {
		e.waitEnds = now + in.FirstWait
		return 0, rheo.Release(in.FirstWait)
	}
	for _, trouble := range in.Troubles {
		switch {
		case !trouble.lastsAt(now) || !in.isInScope(trouble, e, process):
		case trouble.Succeeds:
			return trouble.CallTime, nil
		case trouble.Outcome != nil:
			s.waitEnds = cmp.Or(s.waitEnds, now+trouble.Wait)
			return trouble.CallTime, trouble.Outcome
		default:
			return trouble.CallTime, errTrouble
		}
	}
	return e.callTime, nil
}

func (t Trouble) lastsAt(at time.Duration) bool { return t.From <= at && at < t.Until }

func (s *service) now() time.Duration { return time.Since(s.start) }

func (s *service) failOn(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%v: %v", s.incident, err)
	}
}

// newClient returns the client of a separate process. Otherwise, one suspected poison message would stop all consumers.
func newClient(s rheo.Store, name string) *rheo.Client {
	client := rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler), ProcessName: name})
	testhook.SimulateProcess(client)
	return client
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
