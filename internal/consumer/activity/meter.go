package activity

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// The meter counts each result of a handler, and judges the calls that still run. A running call is progress, because
// a job may take minutes. But if each call times out after 30 seconds, some young call is always running. So once
// calls keep failing, only a call that has clearly outlasted the failures counts.

const (
	// DefaultCallLimit is how long a call may run before it counts as hanging, unless HandlerTimeout is set and longer.
	DefaultCallLimit = 10 * time.Minute
	// SeveralFailures is how many failures in a row are more than chance.
	SeveralFailures = 3
	// minutes is how many minutes a report covers, including the current minute.
	minutes = 3
)

// Meter measures one consumer or receiver. It is safe for concurrent use.
type Meter struct {
	// These are set before the first call.
	StartedAt time.Time
	CallLimit time.Duration

	mu             sync.Mutex
	recent         [minutes]minute // a ring
	latest         Report          // has only the fields that do not depend on Span or on running calls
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

// NewMeter returns a meter that begins now.
func NewMeter() *Meter { return &Meter{StartedAt: time.Now(), CallLimit: DefaultCallLimit} }

// NoteResults counts what handlers have decided. It must see the decisions before the circuit breaker changes them.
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
	case d.Continues && !d.IsThrottle: // isSuccess of package breaker repeats these two cases
		counts.Continued++
		m.noteProgress(now)
	case d.Outcome == store.Release && d.Reason != "": // without a reason, a shutdown has cut the call off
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

// Totals returns how many results since the start were progress, and how many were failures.
func (m *Meter) Totals() (done, failed int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.done, m.failed
}

// Report describes the last two to three minutes, and the calls that run for some of the leases.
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

func (m *Meter) addRunning(r *Report, leases []*lease.Lease) {
	var leastAge time.Duration // of a call that is progress
	if r.FailedInRow >= SeveralFailures || m.longestFailure >= m.CallLimit {
		leastAge = 2*m.longestFailure + time.Second
	}
	now := time.Now()
	withRunning := m.load
	for _, l := range leases {
		if l.IsQueued() || l.IsDecided() {
			continue
		}
		age := l.TimeSinceBegin()
		withRunning.addCall(1/float64(max(1, m.batchSize)), age, now)
		r.Running++
		if age >= m.CallLimit {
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
	if r.Hanging > 0 && time.Since(r.LastProgress) >= m.CallLimit { // the younger calls probably hang, too
		r.Progressing = 0
	}
}
