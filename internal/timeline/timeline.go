// Package timeline keeps the last hour of each group in the store, and its last drains. So a command has a trend at
// once, and a process that has just started does not hide that nothing was finished before.
//
// The consumers of a busy group add one sample a minute: the first process that finds the last sample old enough
// writes the next one, with a compare-and-swap. All times are in milliseconds since 1970, by the store's clock.
package timeline

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
)

const (
	// Interval is the least time between two samples.
	Interval = time.Minute
	// keptSamples cover an hour of a busy group, and keptDrains a week of a nightly job with its weekend.
	keptSamples = 61
	keptDrains  = 8
)

// Timeline is the stored value. Processes of several releases share it, so a field must keep its meaning.
type Timeline struct {
	// GroupID tells the group from an earlier one with its name.
	GroupID string   `json:"group"`
	Samples []Sample `json:"samples,omitempty"`
	Drains  []Drain  `json:"drains,omitempty"`
	// LastRun is the last sample of a consumer that is no drain.
	LastRun      int64 `json:"run,omitempty"`
	LastCall     int64 `json:"call,omitempty"`
	LastProgress int64 `json:"progress,omitempty"`
	// A release that does not know these two drops them when it adds a sample.
	LastRejection int64 `json:"rejection,omitempty"`
	LastRetry     int64 `json:"retry,omitempty"`
	// FirstWait is the wait that ends first, of those since the last progress. LongestWait is the longest recent one.
	FirstWait   Wait `json:"first_wait,omitzero"`
	LongestWait Wait `json:"longest_wait,omitzero"`
	LastWait    Wait `json:"last_wait,omitzero"` // began when a handler last released an event

	version int64 // of the record that it was read from
}

// Sample is a stored rheo.Sample.
type Sample struct {
	At          int64 `json:"t"`
	Appended    int64 `json:"a,omitempty"`
	Unfinished  int64 `json:"u,omitempty"`
	InFlight    int64 `json:"f,omitempty"`
	Retrying    int64 `json:"r,omitempty"`
	HandlerTime int64 `json:"h,omitempty"` // in microseconds
	IsPaused    bool  `json:"p,omitempty"`
}

// Drain is a stored rheo.DrainRun.
type Drain struct {
	Began      int64 `json:"began"`
	Ended      int64 `json:"ended"`
	Done       int64 `json:"done,omitempty"`
	Failed     int64 `json:"failed,omitempty"`
	Left       int64 `json:"left,omitempty"`
	Arrived    int64 `json:"arrived,omitempty"`
	WasRunning bool  `json:"running,omitempty"`
}

// Wait is a delay that a handler has asked for.
type Wait struct {
	Began int64 `json:"began"`
	Ends  int64 `json:"ends"`
}

// Length returns how long the wait lasts.
func (w Wait) Length() time.Duration { return time.Duration(w.Ends-w.Began) * time.Millisecond }

// clockError is by how many milliseconds two heartbeats can differ about the time of one call.
const clockError = 1000

// LastSample returns the zero value if there is none.
func (t *Timeline) LastSample() Sample {
	if len(t.Samples) == 0 {
		return Sample{}
	}
	return t.Samples[len(t.Samples)-1]
}

// IsDue reports whether it is time for a sample. That is also so if the store's clock has gone back.
func (t *Timeline) IsDue(now time.Time) bool {
	return now.Sub(time.UnixMilli(t.LastSample().At)).Abs() >= Interval
}

// HasNews reports whether anything has happened since the last sample.
func (t *Timeline) HasNews(s Sample, r *activity.Report) bool {
	last := t.LastSample()
	hasCalls := r.Running > 0 || r.LastCall().UnixMilli() > t.LastCall+clockError
	return hasCalls || s.Appended != last.Appended || s.Unfinished != last.Unfinished
}

// AddSample forgets the oldest sample if there are enough, and all that lies after s. If the clock has gone back, it
// also forgets the times of runs, calls and waits.
func (t *Timeline) AddSample(s Sample) {
	if t.LastSample().At > s.At+clockError {
		*t = Timeline{GroupID: t.GroupID, Samples: t.Samples, Drains: t.Drains, version: t.version}
	}
	t.Samples = slices.DeleteFunc(t.Samples, func(old Sample) bool { return old.At >= s.At })
	t.Samples = keepLast(append(t.Samples, s), keptSamples)
}

// AddDrain adds a run, or brings it up to date. Runs that begin within half a minute, as in parallel jobs, are one.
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

// HasDrainNear reports whether a run has begun and ended less than a minute before d has ended.
func (t *Timeline) HasDrainNear(d Drain) bool {
	return slices.ContainsFunc(t.Drains, func(old Drain) bool {
		return old.Began <= d.Ended && d.Ended-old.Began < Interval.Milliseconds()
	})
}

func keepLast[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }

// AddActivity adds what the handlers of all processes report.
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

// chooseFirstWait returns FirstWait after another release. A wait that outlasts the last progress counts from then on,
// because a success of a call that was still running says nothing about the events that wait. That does not apply if
// it has ended long before this release: its event was not released again.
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

// WaitsAgain reports whether a wait has ended, and handlers have asked for another one without any progress.
func (t *Timeline) WaitsAgain() bool {
	return t.FirstWait.Began > t.LastProgress && t.LastWait.Began >= t.FirstWait.Ends-clockError
}
