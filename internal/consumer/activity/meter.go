package activity

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// The meter counts handler results and classifies running calls. A running call normally counts as progress, because a
// job may take minutes. But if every call times out after 30 seconds, some recent call is always running. Once calls
// keep failing, a call therefore counts only if it has clearly outlasted the failures.

const (
	// DefaultCallLimit is how long a call may run before it counts as hanging, unless HandlerTimeout or the
	// call's policy is set and longer.
	DefaultCallLimit = 10 * time.Minute
	// SeveralFailures is how many consecutive failures are unlikely to be a coincidence.
	SeveralFailures = 3
	// minutes is how many minutes a report covers, including the current minute.
	minutes = 3
)

// Meter measures one consumer or receiver. It is safe for concurrent use.
type Meter struct {
	// Set these before the first call.
	StartedAt time.Time
	CallLimit time.Duration

	mu             sync.Mutex
	recent         [minutes]minute // ring buffer
	latest         Report          // only the fields that don't depend on Span or running calls
	longestFailure time.Duration   // since the last progress
	done, failed   int64           // since the start
	load           load
	batchSize      int // events in the last call
}

type minute struct {
	number int64 // since the start
	counts Report
	worked time.Duration
}

// NewMeter returns a meter that starts now.
func NewMeter() *Meter { return &Meter{StartedAt: time.Now(), CallLimit: DefaultCallLimit} }

// NoteResults counts handler results. It must see them before the circuit breaker changes them.
func (m *Meter) NoteResults(batch []lease.Settlement) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	number := int64(now.Sub(m.StartedAt) / time.Minute)
	current := &m.recent[number%minutes]
	if current.number != number {
		*current = minute{number: number}
	}
	var callTime time.Duration // the events of a batch share one call
	for i := range batch {
		s := &batch[i]
		if s.Lease.HasBegun() {
			took := s.Lease.TimeSinceBegin()
			current.worked += took
			callTime = max(callTime, took)
			m.countResult(&current.counts, &s.Decision, took, now)
		}
	}
	m.load.addCall(1, callTime, now)
	m.batchSize = len(batch)
}

func (m *Meter) countResult(counts *Report, d *lease.Decision, took time.Duration, now time.Time) {
	switch {
	case d.Outcome == store.Acknowledge:
		counts.Succeeded++
		m.noteProgress(now)
	case d.Continues && !d.IsThrottle: // keep these two cases in sync with breaker.isSuccess
		counts.Continued++
		m.noteProgress(now)
	case d.Outcome == store.Release && d.Reason != "": // a release without a reason was interrupted by shutdown
		counts.Released++
		counts.LongestWait = max(counts.LongestWait, d.Delay)
		m.latest.LastRelease = now
		m.latest.LastWait = d.Delay
	default:
		counts.Failed++
		m.failed++
		m.latest.FailedInRow++
		m.latest.LastFailure = now
		if d.Outcome == store.Reject {
			m.latest.LastRejection = now
		} else {
			m.latest.LastRetry = now
		}
		m.longestFailure = max(m.longestFailure, took)
	}
}

func (m *Meter) noteProgress(now time.Time) {
	m.done++
	m.latest.LastProgress = now
	m.latest.FailedInRow = 0
	m.longestFailure = 0
}

// Totals returns how many results since the start were progress or failures.
func (m *Meter) Totals() (done, failed int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.done, m.failed
}

// Report describes the last two to three minutes, and the calls that are running for leases.
func (m *Meter) Report(leases []*lease.Lease) *Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.latest
	passed := time.Since(m.StartedAt)
	first := max(0, int64(passed/time.Minute)-minutes+1)
	r.Span = passed - time.Duration(first)*time.Minute
	for i := range m.recent {
		one := &m.recent[i]
		if n := one.counts.CountResults(); one.number >= first && n > 0 {
			one.counts.HandlerTime = one.worked / time.Duration(n)
			r.Add(&one.counts)
		}
	}
	m.addRunning(&r, leases)
	return &r
}

// LongestCallLimit returns CallLimit, or the longest time that a policy has given one of the leases' calls.
func (m *Meter) LongestCallLimit(leases []*lease.Lease) time.Duration {
	longest := m.CallLimit
	for _, l := range leases {
		longest = max(longest, l.CallLimit().Truncate(time.Second))
	}
	return longest
}

func (m *Meter) addRunning(r *Report, leases []*lease.Lease) {
	now := time.Now()
	withRunning := m.load
	for _, l := range leases {
		if l.IsQueued() || l.IsDecided() {
			continue
		}
		age := l.TimeSinceBegin()
		withRunning.addCall(1/float64(max(1, m.batchSize)), age, now)
		r.Running++
		limit := max(m.CallLimit, l.CallLimit())
		var leastAge time.Duration // younger calls don't count as progress
		if r.FailedInRow >= SeveralFailures || m.longestFailure >= limit {
			leastAge = 2*m.longestFailure + time.Second
		}
		if age >= limit {
			r.Hanging++
		} else if age >= leastAge {
			r.Progressing++
		}
		if age > r.OldestCall {
			r.OldestCall = age
			r.OldestPartition = int64(l.Event.Partition)
			r.OldestSequence = l.Event.Sequence
		}
	}
	r.BusyPerSecond = withRunning.perSecond(m.StartedAt, now)
	if r.Hanging > 0 && time.Since(r.LastProgress) >= m.CallLimit { // the younger calls will probably hang, too
		r.Progressing = 0
	}
}
