// Package timeline records each group's last hour and its most recent drains in the store. This lets a command show a
// trend immediately, and stops a freshly started process from hiding the fact that the group was already making no
// progress.
//
// A busy group's consumers add one sample per minute. The first process to find that the last sample is old enough
// writes the next one, by compare-and-swap. All times are Unix milliseconds on the store's clock.
package timeline

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
)

const (
	// Interval is the minimum time between samples.
	Interval = time.Minute
	// keptSamples covers an hour for a busy group, and keptDrains covers a full week for a nightly job.
	keptSamples = 61
	keptDrains  = 8
)

// Timeline is the stored value. It outlives an upgrade, so no field may change its meaning.
type Timeline struct {
	// GroupID distinguishes the group from an earlier group with the same name.
	GroupID string   `json:"group"`
	Samples []Sample `json:"samples,omitempty"`
	Drains  []Drain  `json:"drains,omitempty"`
	// LastRun is the time of the last sample taken by a continuously running consumer, as opposed to a drain.
	LastRun       int64 `json:"run,omitempty"`
	LastCall      int64 `json:"call,omitempty"`
	LastProgress  int64 `json:"progress,omitempty"`
	LastRejection int64 `json:"rejection,omitempty"`
	LastRetry     int64 `json:"retry,omitempty"`
	// FirstWait is the wait that ends first, among the waits since the last progress. LongestWait is the longest recent
	// wait.
	FirstWait   Wait `json:"first_wait,omitzero"`
	LongestWait Wait `json:"longest_wait,omitzero"`
	LastWait    Wait `json:"last_wait,omitzero"` // the wait that began when a handler last released an event

	version int64 // the version of the record that the timeline was read from
}

// Sample is the stored form of a rheo.Sample.
type Sample struct {
	At          int64 `json:"t"`
	Appended    int64 `json:"a,omitempty"`
	Unfinished  int64 `json:"u,omitempty"`
	InFlight    int64 `json:"f,omitempty"`
	Retrying    int64 `json:"r,omitempty"`
	HandlerTime int64 `json:"h,omitempty"` // in microseconds
	IsPaused    bool  `json:"p,omitempty"`

	SuccessRate *float64 `json:"s,omitempty"`
}

// Drain is the stored form of a rheo.DrainRun.
type Drain struct {
	Began      int64 `json:"began"`
	Ended      int64 `json:"ended"`
	Done       int64 `json:"done,omitempty"`
	Failed     int64 `json:"failed,omitempty"`
	Left       int64 `json:"left,omitempty"`
	Arrived    int64 `json:"arrived,omitempty"`
	WasRunning bool  `json:"running,omitempty"`
}

// Wait is a delay that a handler requested.
type Wait struct {
	Began int64 `json:"began"`
	Ends  int64 `json:"ends"`
}

// Length returns how long the wait lasts.
func (w Wait) Length() time.Duration { return time.Duration(w.Ends-w.Began) * time.Millisecond }

// clockError is how many milliseconds two heartbeats may disagree about the time of the same handler call.
const clockError = 1000

// LastSample returns the most recent sample, or the zero value if there are no samples.
func (t *Timeline) LastSample() Sample {
	if len(t.Samples) == 0 {
		return Sample{}
	}
	return t.Samples[len(t.Samples)-1]
}

// IsDue reports whether it is time for another sample. It is also true if the store's clock has gone back by at least
// an Interval.
func (t *Timeline) IsDue(now time.Time) bool {
	return now.Sub(time.UnixMilli(t.LastSample().At)).Abs() >= Interval
}

// HasNews reports whether anything has happened since the last sample.
func (t *Timeline) HasNews(s Sample, r *activity.Report) bool {
	last := t.LastSample()
	hasCalls := r.Running > 0 || r.LastCall().UnixMilli() > t.LastCall+clockError
	return hasCalls || s.Appended != last.Appended || s.Unfinished != last.Unfinished
}

// AddSample appends s, dropping the oldest sample if the timeline is full, as well as any samples that are not older
// than s. If the clock has gone back, it also forgets the times of runs, calls and waits.
func (t *Timeline) AddSample(s Sample) {
	if t.LastSample().At > s.At+clockError {
		*t = Timeline{GroupID: t.GroupID, Samples: t.Samples, Drains: t.Drains, version: t.version}
	}
	t.Samples = slices.DeleteFunc(t.Samples, func(old Sample) bool { return old.At >= s.At })
	t.Samples = keepLast(append(t.Samples, s), keptSamples)
}

// AddDrain adds a drain, or updates it if it is already recorded. Drains that start within half a minute of each other,
// as parallel jobs do, are merged.
func (t *Timeline) AddDrain(d Drain) {
	i := slices.IndexFunc(t.Drains, func(old Drain) bool { return d.Began-old.Began < Interval.Milliseconds()/2 })
	if i < 0 {
		t.Drains = keepLast(append(t.Drains, d), keptDrains)
		return
	}
	d.Began = min(d.Began, t.Drains[i].Began)
	d.Done = max(d.Done, t.Drains[i].Done)
	d.Failed = max(d.Failed, t.Drains[i].Failed)
	t.Drains[i] = d
}

// HasDrainNear reports whether a recorded drain started within the minute before d ended.
func (t *Timeline) HasDrainNear(d Drain) bool {
	return slices.ContainsFunc(t.Drains, func(old Drain) bool {
		return old.Began <= d.Ended && d.Ended-old.Began < Interval.Milliseconds()
	})
}

func keepLast[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }

// AddActivity merges in the combined handler activity of all processes.
func (t *Timeline) AddActivity(r *activity.Report) {
	t.LastCall = max(t.LastCall, r.LastCall().UnixMilli())
	t.LastProgress = max(t.LastProgress, r.LastProgress.UnixMilli())
	t.LastRejection = max(t.LastRejection, r.LastRejection.UnixMilli())
	t.LastRetry = max(t.LastRetry, r.LastRetry.UnixMilli())
	if released := r.LastRelease.UnixMilli(); released > t.LastWait.Began {
		last := Wait{Began: released, Ends: released + r.LastWait.Milliseconds()}
		t.FirstWait = t.chooseFirstWait(last)
		t.LastWait = last
		longest := max(r.LongestWait, r.LastWait)
		if longest >= t.LongestWait.Length() || t.LongestWait.Ends < released {
			t.LongestWait = Wait{Began: released, Ends: released + longest.Milliseconds()}
		}
	}
}

// chooseFirstWait returns the new FirstWait after a handler has released an event with the delay described by latest.
//
// A successful call normally discards the waits that began before it. A wait that was still running is kept and counts
// from that success, because a call that was already in flight says nothing about the waiting events. If such a wait
// ended long before latest began, its event was evidently not released again, so the wait is discarded after all.
func (t *Timeline) chooseFirstWait(latest Wait) Wait {
	first := latest
	for _, w := range []Wait{t.LastWait, t.FirstWait} {
		ends := w.Ends - clockError
		outlastsProgress := t.LastProgress < ends && latest.Began < ends+2*Interval.Milliseconds()
		if (w.Began > t.LastProgress || outlastsProgress) && w.Ends <= first.Ends {
			first = Wait{Began: max(w.Began, t.LastProgress+1), Ends: w.Ends}
		}
	}
	return first
}

// WaitsAgain reports whether a wait has ended and handlers have requested another, with no progress in between.
func (t *Timeline) WaitsAgain() bool {
	return t.FirstWait.Began > t.LastProgress && t.LastWait.Began >= t.FirstWait.Ends-clockError
}
