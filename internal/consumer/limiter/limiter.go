// Package limiter applies a group's rate limits, throttles (waits that a handler asks for) and pauses in one consumer or rheo.Receiver. They apply when a
// handler begins, which may be long after the fetch of its event. A change must keep four properties, which TestLimitProperties checks:
//
//  1. No handler begins more than 5 seconds after a pause. An event begins only while a recent answer of the store allows it (begin.go).
//  2. An event whose handler never began has used no quota. Quota is charged before dispatch, and refunded if the event does not begin (admit.go).
//  3. A resume or a new rate counts within 5 seconds plus the gap between two events. A key is skipped only as long as a fresh read says (closed.go).
//  4. What rheo.Group.Limits announces is what happens. Both ask [rates.Rule.Until], and no process reserves a time ahead.
//
// A run is a consumer or a receiver. A permit is the deadline by which a handler must begin an event. A closed key is
// one that fetches ask the store to skip. A scope is a key or the whole group, and a charge uses some of its quota. A
// place is the right to run one handler under MaxConcurrent, and a run's share is the places that it may use.
//
// An event takes this way:
//
//	PlanFetch ──> fetch ──> NoteFetch ──> Admit ──> TakeStep: read, charge ──> dispatch ──> MayBegin ──> handler
//
// The store has a record for the group and each limited key. Without limits, no record is read, and Admit passes events on. See docs/design/rates.md.
// A throttle or timed pause is in these records, so Limits.WaitsUntil says until when they must be read even so. A
// limiter's copy of that time only grows after Start: by the report of a fetch, or by a throttle of its own.
//
// A [Semaphore] applies the group's MaxConcurrent. Under it, events take the same way, but need no read and no charge.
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

// Config has all that a [Limiter] knows of its consumer or receiver.
type Config struct {
	// FetchAfter plans a fetch, because an event may be due after the delay.
	FetchAfter func(delay time.Duration)
	// FetchTime returns how long recent fetches have taken.
	FetchTime func() time.Duration
	// ReadStatus asks the store about the group. It also tells Places the limit.
	ReadStatus func(ctx context.Context) (isPaused, hasLimits bool, err error)
	// OpenKeys makes the store deliver keys again that a fetch has told it to skip (closed.go), and plans a fetch.
	OpenKeys func(ctx context.Context, keys []string) error
	// Yields reports whether the run may use only the quota that other processes leave, because all its calls fail.
	Yields func(ctx context.Context) bool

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
	yields atomic.Bool // the last result of Config.Yields

	config         Config
	dispatch       func(batches [][]*lease.Lease)
	rule           rates.Rule // a copy of the rates in group.Limits, for use without mu
	isLimitInDoubt bool       // see noteMaxConcurrent

	mu      sync.Mutex // handlers and the settler, which sends their outcomes to the store, also use the next fields
	group   Group      // after Start only Limits changes, so the fetch loop reads the other fields without mu
	clock   storeClock // only the fetch loop writes it, and so may read it without mu
	unsaved unsavedThrottles

	// Each of these, like unsaved, is changed only in the file that declares its type.
	status    statusCache
	admitted  admittedEvents
	groupWait groupWait
	lastFetch lastFetch
	closed    closedKeys
	sweep     sweepPlan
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
		config: *c, status: statusCache{asking: make(chan struct{}, 1)}, clock: storeClock{readAt: time.Now()},
		unsaved: unsavedThrottles{scopes: make(map[rates.Scope]bool)}, closed: closedKeys{byKey: make(map[string]closedKey)},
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
	m.releaseAdmitted(ctx)
	if m.closed.refreshAt.IsSet() {
		_ = m.callStore(ctx, m.refreshWaits) // calls OpenKeys for the keys whose wait has become shorter since a fetch closed them
	}
}

// TakeStep does what is due. After an error it goes on by itself, so the caller need only decide whether the error ends the run.
func (m *Limiter) TakeStep(ctx context.Context) error {
	if err := m.advanceAdmitted(ctx); err != nil {
		return err
	}
	switch {
	case m.isLimitInDoubt:
		m.isLimitInDoubt = false
		_, _, _ = m.config.ReadStatus(ctx) // after an error, the limit stays, and the next fetch raises the doubt again
	case m.closed.refreshAt.IsDue():
		return m.refreshAfterFetch(ctx)
	case m.planSweep().IsDue():
		return m.callStore(ctx, m.sweepRecords)
	}
	return nil
}

// NextStep returns when TakeStep has something to do.
func (m *Limiter) NextStep() timing.Deadline {
	next := m.planSweep()
	next.Tighten(m.closed.refreshAt)
	next.Tighten(m.admitted.findNextStep())
	return next
}

// adoptLimits takes the limits that a fetch has reported.
func (m *Limiter) adoptLimits(limits store.Limits, fetchBegan time.Time) {
	m.noteMaxConcurrent(limits.MaxConcurrent, fetchBegan)
	m.mu.Lock()
	limits.WaitsUntil = max(limits.WaitsUntil, m.group.Limits.WaitsUntil) // this process may have stored a throttle since the fetch began
	m.group.Limits = limits
	m.mu.Unlock()
	m.rule = rates.Rule{Rate: limits.Rate, PerKey: limits.RatePerKey}
}

// noteMaxConcurrent takes the limit that a fetch has reported. If there is none, only the group's settings prove that
// it was removed: Redis reports a copy, which a process of an earlier release rewrites without this field.
func (m *Limiter) noteMaxConcurrent(limit int, fetchBegan time.Time) {
	if limit > 0 {
		m.config.Places.SetLimit(limit, fetchBegan)
		return
	}
	m.isLimitInDoubt = m.config.Places.isLimitStale()
}

// noteAnnouncedWait applies a WaitsUntil that this process has stored. Any goroutine may call it.
func (m *Limiter) noteAnnouncedWait(announced rates.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.group.Limits.WaitsUntil = max(m.group.Limits.WaitsUntil, int64(announced))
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

// readRecords returns the states of the group and of some keys. It also sets clock, and groupWait, so each read
// changes when PlanFetch next allows a read or a fetch of events.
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

// callStore gives some calls for the records a timeout, and reports their result. After an error, fetches back off
// (groupWait).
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
