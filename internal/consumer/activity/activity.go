// Package activity measures what the handlers of one consumer or receiver do, for its heartbeat. The counts of a store
// cannot tell a long job from a call that hangs, or a handled event from one that a filter has excluded.
//
// Progress is a success, or a step of rheo.Continue. A wait is the delay that a handler asks for with rheo.Release or
// a throttle.
package activity

import (
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// Report is a rheo.Activity, which explains the fields. A new field also needs its place in Add and listFields.
type Report struct {
	Span                                   time.Duration
	Succeeded, Continued, Failed, Released int64
	HandlerTime                            time.Duration
	FailedInRow                            int64
	LastProgress, LastFailure, LastRelease time.Time
	LastWait, LongestWait                  time.Duration
	Running, Progressing, Hanging          int64
	OldestCall                             time.Duration
	OldestPartition, OldestSequence        int64
	BusyPerSecond, StoreLatency            time.Duration
	LastRejection, LastRetry               time.Time
}

// CountResults returns for how many events a handler has returned during Span.
func (r *Report) CountResults() int64 { return r.Succeeded + r.Continued + r.Failed + r.Released }

// IsAtWork reports whether a call runs, or has ended during Span.
func (r *Report) IsAtWork() bool { return r.CountResults()+r.Running > 0 }

// LastCall returns when the last call has ended.
func (r *Report) LastCall() time.Time {
	return timing.Later(r.LastProgress, timing.Later(r.LastFailure, r.LastRelease))
}

// Add adds the report of another consumer or receiver of the same group.
func (r *Report) Add(other *Report) {
	if n := other.CountResults(); n > 0 {
		share := float64(n) / float64(n+r.CountResults())
		r.HandlerTime += time.Duration(share * float64(other.HandlerTime-r.HandlerTime))
	}
	if other.LastRelease.After(r.LastRelease) {
		r.LastRelease = other.LastRelease
		r.LastWait = other.LastWait
	}
	if other.OldestCall > r.OldestCall {
		r.OldestCall = other.OldestCall
		r.OldestPartition = other.OldestPartition
		r.OldestSequence = other.OldestSequence
	}
	r.Span = max(r.Span, other.Span)
	r.Succeeded += other.Succeeded
	r.Continued += other.Continued
	r.Failed += other.Failed
	r.Released += other.Released
	r.FailedInRow += other.FailedInRow
	r.LastProgress = timing.Later(r.LastProgress, other.LastProgress)
	r.LastFailure = timing.Later(r.LastFailure, other.LastFailure)
	r.LastRejection = timing.Later(r.LastRejection, other.LastRejection)
	r.LastRetry = timing.Later(r.LastRetry, other.LastRetry)
	r.LongestWait = max(r.LongestWait, other.LongestWait)
	r.Running += other.Running
	r.Progressing += other.Progressing
	r.Hanging += other.Hanging
	r.BusyPerSecond += other.BusyPerSecond
	r.StoreLatency = max(r.StoreLatency, other.StoreLatency)
}

// Stored is a report in a heartbeat. It has lists in place of names, so that a heartbeat has room for many groups. A
// later release may append to each list.
type Stored struct {
	Counts    []int64 `json:"n"`
	Durations []int64 `json:"d"` // in microseconds
	Ages      []int64 `json:"a"` // in milliseconds before the save, or -1 for the zero time
}

// listFields returns the fields in their stored order.
func (r *Report) listFields() (counts []*int64, durations []*time.Duration, times []*time.Time) {
	counts = []*int64{
		&r.Succeeded, &r.Continued, &r.Failed, &r.Released, &r.FailedInRow,
		&r.Running, &r.Progressing, &r.Hanging, &r.OldestPartition, &r.OldestSequence,
	}
	durations = []*time.Duration{&r.Span, &r.HandlerTime, &r.LastWait, &r.LongestWait, &r.OldestCall, &r.BusyPerSecond, &r.StoreLatency}
	times = []*time.Time{&r.LastProgress, &r.LastFailure, &r.LastRelease, &r.LastRejection, &r.LastRetry}
	return counts, durations, times
}

// Encode returns the report with times that count from now, so that the clock of the process does not matter.
func (r *Report) Encode(now time.Time) (s Stored) {
	counts, durations, times := r.listFields()
	for _, n := range counts {
		s.Counts = append(s.Counts, *n)
	}
	for _, d := range durations {
		s.Durations = append(s.Durations, d.Microseconds())
	}
	for _, t := range times {
		age := int64(-1)
		if !t.IsZero() {
			age = max(0, now.Sub(*t).Milliseconds())
		}
		s.Ages = append(s.Ages, age)
	}
	return s
}

// Decode returns the report with times by the clock that savedAt comes from.
func (s Stored) Decode(savedAt time.Time) *Report {
	r := new(Report)
	counts, durations, times := r.listFields()
	for i := range min(len(counts), len(s.Counts)) {
		*counts[i] = s.Counts[i]
	}
	for i := range min(len(durations), len(s.Durations)) {
		*durations[i] = time.Duration(s.Durations[i]) * time.Microsecond
	}
	for i := range min(len(times), len(s.Ages)) {
		if s.Ages[i] >= 0 {
			*times[i] = savedAt.Add(-time.Duration(s.Ages[i]) * time.Millisecond)
		}
	}
	return r
}
