package breaker

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// These tests play the consumer's part by hand, in simulated time, so that each test shows one rule. Packages
// consumertest and simulation test the rules together, with real consumers.

// testConsumer is the owner of a breaker. It has ten handlers, of which nine may be slow.
type testConsumer struct {
	*Breaker
	t      *testing.T
	leases *lease.Manager
	events chan struct{}
	plans  chan struct{}

	// Tests set these fields.
	handlers int
	group    circuits.Group
	progress Progress
	storeErr error
	hangs    bool // Repair returns only when its context is cancelled

	// These fields record what the breaker has done.
	sequence int64
	running  []*lease.Lease
	deferred []lease.Settlement
	repairs  []store.RepairRequest
	polls    int
	saves    []string // "named+more"
	notices  []observe.Kind
	log      bytes.Buffer
}

func withConsumer(t *testing.T, test func(c *testConsumer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &testConsumer{t: t, handlers: 10, events: make(chan struct{}, 1), plans: make(chan struct{}, 1)}
		c.leases = lease.NewManager(&lease.Config{MaxLeases: 1000, Owner: leaseOwner{}})
		c.Breaker = New(&Config{
			Owner: c, Leases: c.leases, Calls: noTimeouts{}, Logger: slog.New(slog.NewTextHandler(&c.log, nil)),
			Capacity:    c.countCapacity,
			CountBusy:   func() int { return len(c.running) },
			MaxInFlight: 1000, CanWake: true, Events: c.events, Plans: c.plans,
		})
		defer c.Stop(t.Context())
		test(c)
	})
}

func (c *testConsumer) countCapacity() Capacity {
	return Capacity{Handlers: c.handlers, ForSlow: c.handlers - c.handlers/10, ForFailing: c.handlers * 9 / 10}
}

type leaseOwner struct{ lease.Owner }

func (leaseOwner) Lost(context.Context, []*lease.Lease) {}
func (leaseOwner) Removed([]*lease.Lease, bool)         {}
func (leaseOwner) HasBreaker() bool                     { return true }

type noTimeouts struct{ lease.Monitor }

func (noTimeouts) WithTimeout(ctx context.Context, _ time.Duration) (timed context.Context, end func()) {
	return ctx, func() {}
}

func (c *testConsumer) DescribeGroup() circuits.Group { return c.group }

func (c *testConsumer) ReadProgress(context.Context) (Progress, error) {
	c.polls++
	if c.storeErr != nil {
		return Progress{}, c.storeErr
	}
	return c.progress, nil
}

func (c *testConsumer) Repair(ctx context.Context, request store.RepairRequest) (int64, error) {
	c.repairs = append(c.repairs, request)
	if c.hangs {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return 0, c.storeErr
}

func (c *testConsumer) SaveHolds(_ context.Context, named []circuits.Hold, more int, _ time.Duration) error {
	c.saves = append(c.saves, fmt.Sprint(len(named), "+", more))
	return c.storeErr
}

func (c *testConsumer) Submit(batch ...lease.Settlement) {
	c.deferred = append(c.deferred, batch...)
	for _, s := range batch {
		c.removeLease(s.Lease)
	}
}

func (c *testConsumer) Notify(_ context.Context, kind observe.Kind, _ error) {
	c.notices = append(c.notices, kind)
}

type event struct {
	key, kind       string // without a key, the event gets a key of its own
	attempt         int
	deferred, woken bool
}

func repeat(n int, e event) []event { return slices.Repeat([]event{e}, n) }

func (c *testConsumer) addLease(e event) *lease.Lease {
	c.sequence++
	l := &lease.Lease{
		Key:   cmp.Or(e.key, fmt.Sprint("key", c.sequence)),
		Token: store.Lease{WasHeld: e.deferred || e.woken, WasWoken: e.woken},
		Event: observe.Event{Type: e.kind, Sequence: c.sequence, Attempt: max(e.attempt, 1), Timestamp: time.Now()},
	}
	c.leases.Add(c.t.Context(), []*lease.Lease{l}, nil)
	return l
}

func (c *testConsumer) removeLease(l *lease.Lease) {
	c.leases.Add(c.t.Context(), nil, []*lease.Lease{l})
}

// fetch passes events through the filter, and returns their leases and the leases that the handlers get at once.
func (c *testConsumer) fetch(wanted int, events ...event) (all, passed []*lease.Lease) {
	for _, e := range events {
		all = append(all, c.addLease(e))
	}
	batches := slices.Collect(slices.Chunk(all, 1))
	return all, slices.Concat(c.Filter(c.t.Context(), batches, wanted)...)
}

// queue fetches events for idle handlers.
func (c *testConsumer) queue(events ...event) []*lease.Lease {
	all, _ := c.fetch(1000, events...)
	return all
}

// step lets the breaker take a step, and starts the calls that it allows.
func (c *testConsumer) step() []*lease.Lease {
	return c.stepWith(Status{MaxEvents: 1000})
}

func (c *testConsumer) stepWith(status Status) []*lease.Lease {
	begun := slices.Concat(c.TakeStep(c.t.Context(), status).Begin...)
	synctest.Wait()
	for _, l := range begun {
		c.begin(l)
	}
	return begun
}

// plan lets the breaker take a step in which no call may start.
func (c *testConsumer) plan() Plan {
	defer synctest.Wait()
	return c.TakeStep(c.t.Context(), Status{})
}

// idle takes such a step after each second.
func (c *testConsumer) idle(d time.Duration) {
	for range d / time.Second {
		passTime(time.Second)
		c.plan()
	}
}

func (c *testConsumer) begin(l *lease.Lease) *lease.Lease {
	l.BeginWork(nil)
	c.running = append(c.running, l)
	return l
}

var (
	success     = lease.Decision{Outcome: store.Acknowledge}
	failure     = lease.Decision{Outcome: store.Retry, IsBackoff: true, Delay: time.Second, Reason: "down"}
	lateFailure = lease.Decision{Outcome: store.Retry, IsBackoff: true, Delay: time.Hour, Reason: "down"}
)

// end ends one call with these events, and returns what the breaker has made of the first decision.
func (c *testConsumer) end(decision lease.Decision, leases ...*lease.Lease) lease.Decision {
	var batch []lease.Settlement
	for _, l := range leases {
		l.DecideOutcome()
		batch = append(batch, lease.Settlement{Lease: l, Decision: decision})
	}
	c.JudgeResults(batch)
	for _, l := range leases {
		c.removeLease(l)
	}
	c.running = slices.DeleteFunc(c.running, (*lease.Lease).IsDecided)
	return batch[0].Decision
}

// call handles an event without asking the breaker first.
func (c *testConsumer) call(e event, takes time.Duration, decision lease.Decision) lease.Decision {
	l := c.begin(c.addLease(e))
	passTime(takes)
	return c.end(decision, l)
}

func (c *testConsumer) succeed(e event) { c.call(e, time.Millisecond, success) }

func (c *testConsumer) fail(e event) lease.Decision { return c.call(e, time.Millisecond, failure) }

// failAll opens the circuits of the event, including the circuit for all events.
func (c *testConsumer) failAll(e event) {
	for range circuits.Threshold {
		c.fail(e)
	}
}

// open opens the narrowest circuits of the event, while other events succeed.
func (c *testConsumer) open(e event) {
	for range circuits.Threshold {
		c.fail(e)
		c.succeed(event{})
	}
}

// warmUp shows the breaker that many keys of a type are quick.
func (c *testConsumer) warmUp(kind string) {
	for range circuits.Threshold {
		c.succeed(event{kind: kind})
	}
}

// slowDown makes the circuit of a key slow.
func (c *testConsumer) slowDown(key string, takes time.Duration) {
	c.warmUp("")
	c.call(event{key: key}, takes, success)
}

// poll makes the breaker learn the progress of the group, as it does once it has fetched a deferred event.
func (c *testConsumer) poll(progress Progress) {
	c.progress = progress
	passTime(pollInterval)
	l := c.queue(event{deferred: true})[0]
	c.removeLease(l)
}

func (c *testConsumer) stateOf(e event) circuits.State {
	l := c.addLease(e)
	defer c.removeLease(l)
	state, _ := c.findCircuit(l, time.Now())
	return state
}

func (c *testConsumer) countLogged(text string) int { return strings.Count(c.log.String(), text) }

// sequencesOf lists the leases for a comparison, and for its message.
func sequencesOf(leases ...*lease.Lease) string {
	var sequences []int64
	for _, l := range leases {
		sequences = append(sequences, l.Event.Sequence)
	}
	return fmt.Sprint(sequences)
}

func takeSignal(signals chan struct{}) bool {
	select {
	case <-signals:
		return true
	default:
		return false
	}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func expectWithin[T cmp.Ordered](t *testing.T, what string, got, least, most T) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: %v, want %v to %v", what, got, least, most)
	}
}

func passTime(d time.Duration) { time.Sleep(d) }
