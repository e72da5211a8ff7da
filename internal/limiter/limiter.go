// Package limiter applies a group's rate limits, throttles (waits that a handler asks for) and pauses in one consumer or rheo.Receiver. They apply when a
// handler begins, which may be long after the fetch of its event. A change must keep four properties, which TestLimitProperties checks:
//
//  1. No handler begins more than 5 seconds after a pause. An event begins only while a recent answer of the store allows it (begin.go).
//  2. An event whose handler never began has used no quota. Quota is charged before dispatch, and refunded if the event does not begin (admit.go).
//  3. A resume or a new rate counts within 5 seconds plus the gap between two events. A key is skipped only as long as a fresh read says (closed.go).
//  4. What rheo.Group.Limits announces is what happens. Both ask [rates.Rule.Until], and no process reserves a time ahead.
//
// A run is a consumer or a receiver. A permit is the deadline by which a handler must begin an event. A closed key is
// one that fetches ask the store to skip. Package rates defines scope and charge, and package places place and turn.
//
// An event takes this way:
//
//	PlanFetch ──> fetch ──> NoteFetch ──> Admit ──> TakeStep: read, charge ──> dispatch ──> MayBegin ──> handler
//
// The store has a record for the group and each limited key. Without limits, no record is read, and Admit passes events on. See docs/design/rates.md.
//
// A [Semaphore] applies the group's MaxConcurrent. Under it, events take the same way, but need no read and no charge.
package limiter

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/ratestate"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Config has all that a [Limiter] knows of its consumer or receiver.
type Config struct {
	// FetchAfter plans a fetch, because an event may be due after the delay.
	FetchAfter func(delay time.Duration)
	// ReadStatus asks the store about the group. It also tells Places the limit.
	ReadStatus func(ctx context.Context) (isPaused, hasLimits bool, err error)
	// OpenKeys makes the store deliver keys again that a fetch has told it to skip (closed.go), and plans a fetch.
	OpenKeys func(ctx context.Context, keys []string) error

	Leases *lease.Manager
	Places *Semaphore
	Calls  lease.Monitor // of the calls for the records
	Logger *slog.Logger
	Room   chan<- struct{} // receives a value when the fetch loop should call PlanFetch again
}

// Group describes the group that a limiter is for.
type Group struct {
	Records ratestate.Records // its Unsupported is set if the store cannot keep limit records
	Limits  store.Limits      // until a fetch reports them
	// HasOwnPartitions is true if the consumer fetches only from some partitions. It then cannot count on other processes to fetch its events.
	HasOwnPartitions bool
}

// Limiter belongs to the fetch loop. Only the methods that say so may be called by other goroutines.
type Limiter struct {
	config Config
	status atomic.Pointer[status] // set by each fetch with events, and so before an event needs it
	asking chan struct{}          // a lock that a context can interrupt, so that only one goroutine calls ReadStatus

	mu      sync.Mutex           // handlers and the settler, which sends their outcomes to the store, also use the next fields
	group   Group                // after Start only Limits changes, so the fetch loop reads the other fields without mu
	clock   storeClock           // only the fetch loop writes it, and so may read it without mu
	unsaved map[rates.Scope]bool // throttles that the settler has yet to store

	dispatch  func(batches [][]*lease.Lease)
	rule      rates.Rule        // a copy of the rates in group.Limits, for use without mu; Start and NoteFetch set both
	unchecked [][]*lease.Lease  // events between Admit and their check
	checkAt   time.Time         // when to check them
	checkTime timing.RecentTime // the latency of a check
	grants    []*grant          // the checks whose permits may need a refund, the oldest first (admit.go)
	groupWait groupWait         // when the group gets events again (fetch.go)
	lastFetch lastFetch
	closed    map[string]closedKey // the keys that wait, which fetches ask the store to skip (closed.go)
	refreshAt timing.Deadline      // when to read the records of closed keys again
	sweepAt   timing.Deadline      // when to remove expired records
	hadLimits bool                 // at the last call of planSweep

	isLimitInDoubt bool // see noteMaxConcurrent
}

// storeClock estimates the store's clock from its last reading. Before the first one, its time is long past, so any Limits.WaitsUntil causes a read.
type storeClock struct {
	isKnown bool
	reading rates.Time
	readAt  time.Time
}

func (c *storeClock) now() rates.Time { return c.reading.Add(time.Since(c.readAt)) }

// New returns a limiter that knows of no limits. Call Start before the first fetch.
func New(c *Config) *Limiter {
	return &Limiter{
		config: *c, asking: make(chan struct{}, 1), clock: storeClock{readAt: time.Now()},
		unsaved: make(map[rates.Scope]bool), closed: make(map[string]closedKey),
	}
}

// Start takes the function that passes events to the handlers. Call Stop after the last fetch.
func (m *Limiter) Start(g *Group, dispatch func(batches [][]*lease.Lease)) {
	m.dispatch = dispatch
	m.config.Places.setRecords(g.Records)
	m.rule = rates.Rule{Rate: g.Limits.Rate, PerKey: g.Limits.RatePerKey}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.group = *g
}

// Stop gives back the events that have not begun, and leaves nothing in the store that would delay another process.
func (m *Limiter) Stop(ctx context.Context) {
	m.config.Leases.ReleaseUnstarted(slices.Concat(m.unchecked...))
	m.unchecked = nil
	for _, g := range slices.Backward(m.grants) { // only the last charge of a scope can be undone
		_ = m.refundUnstarted(ctx, g) // Health and the log have the errors
	}
	m.grants = nil
	if m.refreshAt.IsSet() {
		_ = m.callStore(ctx, m.refreshWaits) // calls OpenKeys for the keys whose wait has become shorter since a fetch closed them
	}
}

// TakeStep does what is due. After an error it goes on by itself, so the caller need only decide whether the error ends the run.
func (m *Limiter) TakeStep(ctx context.Context) error {
	for len(m.grants) > 0 && m.grants[0].ends.IsDue() {
		expired := m.grants[0]
		m.grants = slices.Delete(m.grants, 0, 1)
		if err := m.refundUnstarted(ctx, expired); err != nil {
			return err
		}
	}
	if len(m.unchecked) > 0 && !time.Now().Before(m.checkAt) {
		if err := m.checkEvents(ctx); err != nil {
			return err
		}
	}
	switch {
	case m.isLimitInDoubt:
		m.isLimitInDoubt = false
		_, _, _ = m.config.ReadStatus(ctx) // after an error, the limit stays, and the next fetch raises the doubt again
	case m.refreshAt.IsDue():
		m.refreshAt = timing.After(pollInterval) // in case it fails
		return m.callStore(ctx, m.refreshWaits)
	case m.planSweep().IsDue():
		return m.callStore(ctx, m.sweepRecords)
	}
	return nil
}

// NextStep returns when TakeStep has something to do.
func (m *Limiter) NextStep() timing.Deadline {
	next := m.planSweep()
	next.Tighten(m.refreshAt)
	if len(m.unchecked) > 0 {
		next.Tighten(timing.At(m.checkAt))
	}
	if len(m.grants) > 0 {
		next.Tighten(m.grants[0].ends)
	}
	return next
}

// IsLimited reports whether events need a permit. Any goroutine may call it.
func (m *Limiter) IsLimited() bool { return m.needsRecords() || m.hasMaxConcurrent() }

func (m *Limiter) hasMaxConcurrent() bool { return m.config.Places.Limit() > 0 }

// needsRecords reports whether events must be checked against the records of their keys and of the group.
func (m *Limiter) needsRecords() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := &m.group.Limits
	mayWait := l.WaitsUntil > 0 && rates.Time(l.WaitsUntil) > m.clock.now() && m.group.Records.Unsupported == nil // a throttle or timed pause may last
	return l.Rate.Events > 0 || l.RatePerKey.Events > 0 || l.HasPausedKeys || mayWait
}

// readRecords returns the states of the group and of some keys. It also sets clock and groupWait.
func (m *Limiter) readRecords(ctx context.Context, keys []string) (*ratestate.Snapshot, error) {
	scopes := []rates.Scope{rates.Group}
	for _, key := range keys {
		scopes = append(scopes, rates.Key(key))
	}
	s, err := m.group.Records.Read(ctx, scopes...)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	m.clock = storeClock{isKnown: true, reading: s.Now, readAt: time.Now()}
	m.mu.Unlock()
	m.planPoll(&s.Snapshot)
	return s, nil
}

// callStore gives some calls for the records a timeout, and reports their result. After an error, fetches back off.
func (m *Limiter) callStore(ctx context.Context, call func(context.Context) error) error {
	timed, end := m.config.Calls.WithTimeout(ctx, timing.MaxCallTime)
	err := call(timed)
	end()
	failures := m.config.Calls.Record(ctx, err)
	if err != nil {
		m.groupWait.pollAt = time.Now().Add(timing.StoreBackoff.Delay(failures))
	}
	return err
}
