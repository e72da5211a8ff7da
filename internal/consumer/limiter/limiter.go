// Package limiter applies a group's rate limits, throttles (waits that a handler asks for) and pauses in one consumer
// or rheo.Receiver. Limits apply when a handler starts, which may be long after the fetch. TestLimitProperties checks
// four invariants:
//
//  1. No handler starts more than 5 seconds after a pause (begin.go).
//  2. An event whose handler never started uses no quota (admit.go).
//  3. A resume or a new rate takes effect within 5 seconds plus the interval between two events (closed.go).
//  4. rheo.Group.Limits reports the waits that are enforced: both call [rates.Rule.Until], and nobody reserves quota.
//
// A scope is a key or the whole group, and a charge uses some of its quota. A permit is the deadline by which an
// event's handler must start. A closed key is one that fetches ask the store to skip. An event takes this path:
//
//	PlanFetch ──> fetch ──> NoteFetch ──> Admit ──> TakeStep: read, charge ──> dispatch ──> MayBegin ──> handler
//
// The store has a record for the group and for each limited key. A group without limits reads no records, except until
// Limits.WaitsUntil, by which all throttles and timed pauses have ended. The limiter's copy of that time never
// decreases.
//
// A [Semaphore] enforces MaxConcurrent. Events then take the same path, but without the read and the charge. See
// docs/design/rates.md.
package limiter

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Config connects a [Limiter] to its consumer or receiver.
type Config struct {
	// FetchAfter schedules a fetch.
	FetchAfter func(delay time.Duration)
	// FetchTime returns how long recent fetches have taken.
	FetchTime func() time.Duration
	// ReadStatus reads the group from the store, and updates the semaphore's limit.
	ReadStatus func(ctx context.Context) (isPaused, hasLimits bool, err error)
	// OpenKeys makes the store deliver closed keys again, and schedules a fetch.
	OpenKeys func(ctx context.Context, keys []string) error
	// Yields reports whether all handler calls are failing, so that we may use only quota that other processes leave.
	Yields func(ctx context.Context) bool

	Leases *lease.Manager
	Slots  *Semaphore
	Calls  lease.Monitor // monitors the calls that access records
	Logger *slog.Logger
	Room   chan<- struct{} // signalled when the fetch loop should call PlanFetch again
}

// Group describes the group that a limiter is for.
type Group struct {
	Records ratestate.Records // Unsupported is set if the store has no limit records
	Limits  store.Limits      // initial limits, until a fetch reports them
	// HasOwnPartitions is true if the consumer is restricted to some partitions, and so can't rely on other processes
	// to fetch its events.
	HasOwnPartitions bool
}

// Limiter belongs to the fetch loop. Other goroutines may call only the methods that say so.
type Limiter struct {
	yields atomic.Bool // the last result of Config.Yields

	config         Config
	dispatch       func(batches [][]*lease.Lease)
	rule           rates.Rule // copy of the rates in group.Limits, readable without mu
	isLimitInDoubt bool       // see noteMaxConcurrent

	mu      sync.Mutex // guards the next three fields
	group   Group      // only Limits changes after Start, so the rest can be read without mu
	clock   storeClock // written only by the fetch loop, which can read it without mu
	unsaved unsavedThrottles

	// Each of these is modified only in the file that declares its type.
	status    statusCache
	admitted  admittedEvents
	groupWait groupWait
	lastFetch lastFetch
	closed    closedKeys
	sweep     sweepPlan
}

// storeClock estimates the store's time from the last reading. Until the first reading it is far in the past, so that
// any Limits.WaitsUntil triggers a read.
type storeClock struct {
	isKnown bool
	reading rates.Time
	readAt  time.Time
}

func (c *storeClock) now() rates.Time { return c.reading.Add(time.Since(c.readAt)) }

// New returns a limiter without limits. Call Start before the first fetch.
func New(c *Config) *Limiter {
	return &Limiter{
		config: *c, status: statusCache{asking: make(chan struct{}, 1)}, clock: storeClock{readAt: time.Now()},
		unsaved: unsavedThrottles{scopes: make(map[rates.Scope]bool)}, closed: closedKeys{byKey: make(map[string]closedKey)},
	}
}

// Start sets the group and the function that passes events to the handlers. Call Stop after the last fetch.
func (m *Limiter) Start(g *Group, dispatch func(batches [][]*lease.Lease)) {
	m.dispatch = dispatch
	m.config.Slots.setRecords(g.Records)
	m.rule = rates.Rule{Rate: g.Limits.Rate, PerKey: g.Limits.RatePerKey}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.group = *g
}

// Stop releases unstarted events, and leaves nothing in the store that would delay another process.
func (m *Limiter) Stop(ctx context.Context) {
	m.releaseAdmitted(ctx)
	if m.closed.refreshAt.IsSet() {
		_ = m.callStore(ctx, m.refreshWaits) // reopens keys that were resumed during the last fetch
	}
}

// TakeStep does the work that is due. It recovers from errors by itself, so the caller only has to decide whether to
// stop.
func (m *Limiter) TakeStep(ctx context.Context) error {
	if err := m.advanceAdmitted(ctx); err != nil {
		return err
	}
	switch {
	case m.isLimitInDoubt:
		m.isLimitInDoubt = false
		_, _, _ = m.config.ReadStatus(ctx) // on error, keep the limit; the next fetch triggers another check
	case m.closed.refreshAt.IsDue():
		return m.refreshAfterFetch(ctx)
	case m.planSweep().IsDue():
		return m.callStore(ctx, m.sweepRecords)
	}
	return nil
}

// NextStep returns when TakeStep next has work to do.
func (m *Limiter) NextStep() timing.Deadline {
	next := m.planSweep()
	next.Tighten(m.closed.refreshAt)
	next.Tighten(m.admitted.findNextStep())
	return next
}

func (m *Limiter) adoptLimits(limits store.Limits, fetchBegan time.Time) {
	m.noteMaxConcurrent(limits.MaxConcurrent, fetchBegan)
	m.mu.Lock()
	// This process may have stored a throttle since the fetch started.
	limits.WaitsUntil = max(limits.WaitsUntil, m.group.Limits.WaitsUntil)
	m.group.Limits = limits
	m.mu.Unlock()
	m.rule = rates.Rule{Rate: limits.Rate, PerKey: limits.RatePerKey}
}

// noteMaxConcurrent applies the limit that a fetch reported. A missing limit must be confirmed from the group's
// settings, because Redis reports a copy that an earlier release may have rewritten without this field.
func (m *Limiter) noteMaxConcurrent(limit int, fetchBegan time.Time) {
	if limit > 0 {
		m.config.Slots.SetLimit(limit, fetchBegan)
		return
	}
	m.isLimitInDoubt = m.config.Slots.isLimitStale()
}

// noteAnnouncedWait applies a WaitsUntil that this process has stored. Any goroutine may call it.
func (m *Limiter) noteAnnouncedWait(announced rates.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.group.Limits.WaitsUntil = max(m.group.Limits.WaitsUntil, int64(announced))
}

// IsLimited reports whether events need a permit. Any goroutine may call it.
func (m *Limiter) IsLimited() bool { return m.needsRecords() || m.hasMaxConcurrent() }

func (m *Limiter) hasMaxConcurrent() bool { return m.config.Slots.Limit() > 0 }

// needsRecords reports whether events must be checked against the stored limit records.
func (m *Limiter) needsRecords() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := &m.group.Limits
	// A throttle or timed pause may still be in effect.
	mayWait := l.WaitsUntil > 0 && rates.Time(l.WaitsUntil) > m.clock.now() && m.group.Records.Unsupported == nil
	return l.Rate.Events > 0 || l.RatePerKey.Events > 0 || l.HasPausedKeys || mayWait
}

// readRecords reads the records of the group and the given keys. As a side effect, it updates clock and groupWait,
// which changes when PlanFetch next allows a fetch.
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

// callStore runs call with a timeout and reports the result to the monitor. After an error, fetches back off.
func (m *Limiter) callStore(ctx context.Context, call func(context.Context) error) error {
	timed, end := m.config.Calls.WithTimeout(ctx, timing.MaxCallTime)
	err := call(timed)
	end()
	failures := m.config.Calls.Record(ctx, err)
	if err != nil {
		m.groupWait.backOff(failures)
	}
	return err
}
