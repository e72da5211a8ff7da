// Package breaker keeps slow and failing events from taking the handlers of healthy ones. It is a bulkhead with a retry
// budget. Package circuits says which events are slow or failing. docs/design/consumers.md has the rule.
// An event meets the breaker at four points:
//
//	Filter        after a fetch: healthy events go on, and the others queue for the bulkhead   filter.go
//	MustWait      right before the handler, because a circuit may have changed meanwhile       filter.go
//	JudgeResults  after the handler                                                            results.go
//	TakeStep      in each iteration of the fetch loop: begins, defers and wakes events         step.go
//
// Each key and type has a circuit, and so have deferred events and everything. It is closed (healthy), slow or open
// (failing). A hold is a circuit as operators see it. To defer an event is to give it back to the store with a delay,
// and to wake it is to end that delay. The bulkhead is a short queue whose events get only some of the handlers.
// An event that goes through the bulkhead is called a probe, because its call tells whether such events work again.
// A lane is the part of that queue whose probes wait for the same kind of reason.
// A pass wakes all deferred events. An incident lasts from the first slow call, probe or deferred event until there has
// been none for [circuits.QuietTime]. The store says "held" for deferred.
package breaker

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// Owner is the consumer that has the breaker.
type Owner interface {
	// DescribeGroup returns what the consumer knows of its group, without a call to the store. Any goroutine may call it.
	DescribeGroup() circuits.Group
	// ReadProgress asks the store about the group.
	ReadProgress(ctx context.Context) (Progress, error)
	// Repair makes a request for the group. Any goroutine may call it.
	Repair(ctx context.Context, request store.RepairRequest) (int64, error)
	// SaveHolds stores the holds of this process, so that other processes can show them. It lists those in named, and more counts the rest.
	SaveHolds(ctx context.Context, named []circuits.Hold, more int, keepFor time.Duration) error
	// Submit queues the ends of leases for the store. The breaker defers events with it.
	Submit(batch ...lease.Settlement)
	// Notify sends a notice to the observer.
	Notify(ctx context.Context, kind observe.Kind, err error)
}

// Config configures a [Breaker].
type Config struct {
	Owner  Owner
	Leases *lease.Manager
	Calls  lease.Monitor // for the timeouts of calls to the store
	Logger *slog.Logger

	// Capacity returns how many calls may run at once, and how many of them may be slow. Any goroutine may call it.
	Capacity func() (handlers, mostSlow int)
	// CountBusy returns how many calls run or wait for a handler.
	CountBusy     func() int
	MaxInFlight   int
	HasOneHandler bool
	HasBatches    bool // a call has many events
	CanWake       bool // the store knows the action [store.Wake]

	Events chan<- struct{} // receives a value when the store may have events
	Plans  chan<- struct{} // receives a value when the owner must call TakeStep soon
}

// Breaker belongs to the fetch loop. Only the methods that say so may be called by other goroutines. A nil Breaker
// defers nothing. A rheo.Receiver has none, nor has a consumer with the option IgnoreOutages.
type Breaker struct {
	config      Config
	ignoresTime bool
	hasIncident atomic.Bool

	mu            sync.Mutex // handlers wait for it, so never call the store under it
	circuits      *circuits.Circuits
	speed         circuits.Speed
	slowCalls     map[*lease.Lease]bool // calls that the circuits have already counted as slow
	bulkhead      bulkhead
	backlog       backlog
	waker         waker
	distant       []distantRetry // the oldest first
	incidentBegan time.Time
	lastTrouble   time.Time // when a call was last slow, or an event was last queued or deferred

	// Only the fetch loop uses these.
	fetches              recentFetches
	scannedAt, cleanedAt time.Time
	logged               loggedHolds
	saved                savedHolds
}

// New returns a breaker whose circuits are all closed.
func New(c *Config) *Breaker {
	return &Breaker{
		config: *c, circuits: circuits.NewCircuits(), slowCalls: make(map[*lease.Lease]bool),
		bulkhead: bulkhead{turns: make(map[lane]time.Time)},
	}
}

// IgnoreTime makes no call count as slow. It is for a drain, which must give each event its attempt, in any order.
// Call it before the first fetch.
func (b *Breaker) IgnoreTime() {
	if b != nil {
		b.ignoresTime = true
	}
}

// Stop ends the call that wakes events, and removes the holds of this process from the store. Other processes go on
// with the deferred events.
func (b *Breaker) Stop(ctx context.Context) {
	if b == nil {
		return
	}
	b.waker.stop()
	if len(b.saved.holds) > 0 {
		b.saveHolds(ctx, nil)
	}
}

// HasIncident reports whether events have been slow or kept failing in the last few minutes. Any goroutine may call it.
func (b *Breaker) HasIncident() bool { return b != nil && b.hasIncident.Load() }

// noteTrouble begins an incident, or prolongs it. The caller holds the lock.
func (b *Breaker) noteTrouble(now time.Time) {
	b.lastTrouble = now
	if !b.hasIncident.Swap(true) {
		b.incidentBegan = now
		timing.TrySend(b.config.Plans)
	}
}

// endIncidentIfQuiet ends an incident that has had no trouble for long. The caller holds the lock.
func (b *Breaker) endIncidentIfQuiet(now time.Time) {
	if now.Sub(b.lastTrouble) > circuits.QuietTime {
		b.hasIncident.Store(false)
		b.circuits.EndIncident()
	}
}

// describeEvent returns what the circuits need to know of a leased event.
func describeEvent(l *lease.Lease) circuits.Event {
	return circuits.Event{
		Key: l.Key, Type: l.Event.Type, Time: l.Event.Timestamp, Attempt: l.AttemptOfStep(),
		WasDeferred: l.Token.WasHeld, WasWoken: l.Token.WasWoken,
	}
}

// findCircuit returns the state of an event, and the circuit that is the reason. The caller holds the lock.
func (b *Breaker) findCircuit(l *lease.Lease, now time.Time) (circuits.State, *circuits.Circuit) {
	event := describeEvent(l)
	return b.circuits.Find(&event, now)
}
