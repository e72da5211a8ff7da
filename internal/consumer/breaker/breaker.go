// Package breaker keeps slow and failing events from taking the handlers that healthy events need. It is a bulkhead
// with a retry budget, and relies on package circuits to say which events are slow or failing. docs/design/consumers.md
// explains the rules. The consumer calls the breaker at four points:
//
//	Filter        after a fetch: passes healthy events on, and queues the others
//	MustWait      just before the handler, in case a circuit has changed
//	JudgeResults  after the handler
//	TakeStep      in each iteration of the fetch loop: starts, defers and wakes events
//
// The package uses these terms:
//
//   - The bulkhead is a short queue whose events may use only some of the handlers.
//   - A probe is an event in the bulkhead. Its call shows whether similar events work again.
//   - To defer an event is to return it to the store with a delay. The store calls such an event "held".
//   - To wake an event is to end that delay. A pass wakes all deferred events.
//   - An allowance lets first attempts pass an open circuit after a success has proved that the service is up.
//   - A hold is a slow or open circuit, as operators see it.
//   - An incident lasts from the first slow call, probe or deferred event until there has been none for
//     [circuits.QuietTime].
package breaker

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// Owner is the consumer that the breaker belongs to.
type Owner interface {
	// DescribeGroup doesn't call the store. Any goroutine may call it.
	DescribeGroup() circuits.Group
	ReadProgress(ctx context.Context) (Progress, error)
	// Repair sends the request to the store. Any goroutine may call it.
	Repair(ctx context.Context, request store.RepairRequest) (int64, error)
	// SaveHolds stores this process's holds so that other processes can show them. more is the number of holds that
	// named leaves out.
	SaveHolds(ctx context.Context, named []circuits.Hold, more int, keepFor time.Duration) error
	// Submit queues settlements for the store.
	Submit(batch ...lease.Settlement)
	Notify(ctx context.Context, kind observe.Kind, err error)
}

// Capacity says how many handler calls may run at once. The rest of the handlers are the reserve for healthy events.
type Capacity struct {
	Handlers   int
	ForSlow    int // a slow event starts only while fewer slow calls and probes are running
	ForFailing int // the same for a failing event; at most ForSlow
}

// Config configures a [Breaker].
type Config struct {
	Owner  Owner
	Leases *lease.Manager
	Calls  lease.Monitor // sets the timeouts of store calls
	Logger *slog.Logger

	// Capacity returns how many handler calls may run at once. Any goroutine may call it.
	Capacity func() Capacity
	// CountBusy returns how many calls are running or waiting for a handler.
	CountBusy     func() int
	MaxInFlight   int
	HasOneHandler bool
	HasBatches    bool // the handler takes batches
	CanWake       bool // the store supports [store.Wake]

	Events chan<- struct{} // signalled when the store may have events
	Plans  chan<- struct{} // signalled when the owner should call TakeStep
}

// Breaker belongs to the fetch loop, and other goroutines may call only the methods that say so. A nil Breaker defers
// nothing, which is what a rheo.Receiver and a consumer with IgnoreOutages use.
type Breaker struct {
	config      Config
	ignoresTime bool
	hasIncident atomic.Bool

	mu            sync.Mutex // handlers wait for this lock, so never call the store while holding it
	circuits      *circuits.Circuits
	speeds        circuits.Speeds
	slowCalls     map[*lease.Lease]bool // calls that the circuits have already counted as slow
	bulkhead      bulkhead
	backlog       backlog
	waker         waker
	distant       []distantRetry       // oldest first
	spared        map[store.Place]bool // events whose failed first attempt wasn't counted
	incidentBegan time.Time
	lastTrouble   time.Time // when a call was last slow, or an event was last queued or deferred
	lastFailure   time.Time // when a call last failed slowly, or with an open circuit

	// Only the fetch loop uses these fields.
	fetches              recentFetches
	scannedAt, cleanedAt time.Time
	logged               loggedHolds
	saved                savedHolds
}

// New returns a breaker whose circuits are all closed.
func New(c *Config) *Breaker {
	return &Breaker{
		config: *c, circuits: circuits.NewCircuits(), slowCalls: make(map[*lease.Lease]bool),
		bulkhead: bulkhead{turns: make(map[lane]time.Time), eventsByKey: make(map[string]int)},
		backlog:  backlog{fraction: rand.Float64()},
		spared:   make(map[store.Place]bool),
	}
}

// IgnoreTime stops calls from counting as slow. A drain calls it before its first fetch, because it has to attempt
// every event anyway.
func (b *Breaker) IgnoreTime() {
	if b != nil {
		b.ignoresTime = true
	}
}

// Stop cancels a running wake-up and removes this process's holds from the store. Deferred events are left to other
// processes.
func (b *Breaker) Stop(ctx context.Context) {
	if b == nil {
		return
	}
	b.waker.stop()
	if len(b.saved.holds) > 0 {
		b.saveHolds(ctx, nil)
	}
}

// HasIncident reports whether events have been slow, probed or deferred in the last few minutes. Any goroutine may call
// it.
func (b *Breaker) HasIncident() bool { return b != nil && b.hasIncident.Load() }

// HasFailures reports whether failures have been part of the incident in the last few minutes. Any goroutine may call
// it.
func (b *Breaker) HasFailures() bool {
	if !b.HasIncident() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.lastFailure) < circuits.QuietTime
}

// noteTrouble starts or prolongs an incident. The caller holds the lock.
func (b *Breaker) noteTrouble(now time.Time) {
	b.lastTrouble = now
	if !b.hasIncident.Swap(true) {
		b.incidentBegan = now
		timing.TrySend(b.config.Plans)
	}
}

// The caller of endIncidentIfQuiet holds the lock.
func (b *Breaker) endIncidentIfQuiet(now time.Time) {
	if now.Sub(b.lastTrouble) > circuits.QuietTime {
		b.hasIncident.Store(false)
		b.circuits.EndIncident()
		clear(b.bulkhead.eventsByKey)
		b.bulkhead.samples = nil
		clear(b.spared)
	}
}

// The caller of describeEvent holds the lock.
func (b *Breaker) describeEvent(l *lease.Lease) circuits.Event {
	attempt := l.AttemptOfStep()
	if attempt == 1 && b.spared[l.Place()] {
		attempt++
	}
	return circuits.Event{
		Key: l.Key, Type: l.Event.Type, Sequence: l.Event.Sequence, Time: l.Event.Timestamp, Attempt: attempt,
		WasDeferred: l.Token.WasHeld, WasWoken: l.Token.WasWoken,
	}
}

// findCircuit returns an event's state and the circuit that causes it. The caller holds the lock.
func (b *Breaker) findCircuit(l *lease.Lease, now time.Time) (circuits.State, *circuits.Circuit) {
	event := b.describeEvent(l)
	return b.circuits.FindObstacle(&event, now)
}
