// Package activity measures what the handlers of one consumer or receiver are doing, for its heartbeat. A store's
// counts can't tell a long job from a hanging call, or a handled event from a filtered one.
//
// Progress means a success or a rheo.Continue step. A wait is a delay requested with rheo.Release or a throttle.
package activity

import (
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// Report mirrors rheo.Activity, which documents the fields. Add any new field to Add and listFields, too.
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

// CountResults returns the number of handler results during Span.
func (r *Report) CountResults() int64 { return r.Succeeded + r.Continued + r.Failed + r.Released }

// IsAtWork reports whether a call is running or ended during Span.
func (r *Report) IsAtWork() bool { return r.CountResults()+r.Running > 0 }

// LastCall returns when the last call ended.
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

// Stored is a report as encoded in a heartbeat. It uses lists rather than named fields so that many groups fit. A later
// release may append to each list.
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

// Encode stores times relative to now, so that the process's clock doesn't matter.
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

// Decode returns the report, with its times relative to savedAt.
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
