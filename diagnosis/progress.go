package diagnosis

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file says what a group gets done. The evidence is what its processes report of their handlers. The counts of the
// store stand in where that is missing, but they also include dead letters and the events that a filter excludes.

// isSilent reports whether a process has missed a heartbeat.
func isSilent(p rheo.ProcessInfo) bool {
	return !p.IsEarlierRelease && p.Idle > heartbeat.Interval+5*time.Second
}

func lacksActivity(p rheo.ProcessInfo) bool { return p.Activity == nil }

// readEvidence sums up the processes, with times by the clock of the state.
func (d *diagnosis) readEvidence() {
	d.hasEvidence = len(d.g.Processes) > 0 && !slices.ContainsFunc(d.g.Processes, lacksActivity)
	d.callLimit = activity.DefaultCallLimit
	for i := range d.g.Processes {
		p := &d.g.Processes[i]
		d.callLimit = max(d.callLimit, p.CallLimit)
		if p.Activity != nil {
			d.calls.Add((*activity.Report)(p.Activity).Encode(p.LastSeen).Decode(d.Now.Add(-p.Idle)))
		}
	}
	d.lastProgress = timing.Later(d.Timeline.LastProgress, d.calls.LastProgress)
	countsOnlySuccesses := !d.hasFilter() && d.calls.Failed == 0
	if !d.hasEvidence || countsOnlySuccesses {
		d.lastProgress = timing.Later(d.lastProgress, d.findLastFinish())
	}
}

func (d *diagnosis) hasFilter() bool { return !reflect.ValueOf(d.g.Config.Filter).IsZero() }

// findLastFinish returns the last time after which the counts show a finished event.
func (d *diagnosis) findLastFinish() (at time.Time) {
	if d.Trend.Finished > 0 {
		at = d.Now.Add(-d.Trend.Span)
	}
	for i := 1; i < len(d.samples); i++ {
		if trendBetween(d.samples[i-1], d.samples[i]).Finished > 0 {
			at = timing.Later(at, d.samples[i-1].At)
		}
	}
	return at
}

func (d *diagnosis) hasProgressWithin(span time.Duration) bool {
	return d.Now.Sub(d.lastProgress) < span || !d.hasEvidence && d.Trend.Finished > 0
}

// isNextToNone reports whether the recent progress is an exception. Slow handlers alone never make it one.
func (d *diagnosis) isNextToNone() bool {
	recent := d.trendOver(quietTime - time.Minute)
	growth := recent.Arrived - recent.Finished
	if !d.hasEvidence {
		return d.failed > max(recent.Finished, fewEvents) && growth > nextToNone*recent.Finished
	}
	if d.calls.Span < quietTime-time.Minute {
		return false
	}
	if longer := d.trendOver(overdueAge); longer.Span > 0 && d.calls.Succeeded > fewEvents && d.Now.Sub(d.findLastFinish()) > longer.Span {
		return true // handlers succeed, but their acknowledgements do not reach the store
	}
	done := d.calls.Succeeded + d.calls.Continued
	return d.calls.Failed > max(done, fewEvents) && min(growth, d.work.due) > nextToNone*done
}

// hasProgressingCall reports whether a call runs that may well succeed.
func (d *diagnosis) hasProgressingCall() bool {
	busy := d.measureBusyTime()
	switch {
	case d.g.InFlight == 0, d.hasFruitlessDrain() && d.countLeftByDrain() > fewEvents:
		return false
	case !d.hasEvidence:
		return busy < d.callLimit && d.work.counts[afterFailure] <= fewEvents
	case busy >= 2*d.callLimit && d.calls.OldestCall < busy/2 && d.calls.Running > 0: // restarts keep the calls young
		return false
	case d.calls.Running > 0:
		return d.calls.Progressing > 0 && d.outlastsSetbacks()
	}
	// The calls have begun after the last heartbeat, or a batch fills up.
	return d.outlastsSetbacks() && !slices.ContainsFunc(d.g.Processes, isSilent)
}

// outlastsSetbacks is false if calls keep failing or releasing their events, and none runs clearly longer than these.
// A process applies this rule to its own failures, but with 20 processes, some have not had any yet.
func (d *diagnosis) outlastsSetbacks() bool {
	earlier := d.findEarlierFailureTime()
	hasSetbacks := d.calls.FailedInRow >= activity.SeveralFailures || d.waitsAgain() || earlier > 0
	return !hasSetbacks || d.calls.OldestCall > 2*cmp.Or(d.calls.HandlerTime, earlier)+time.Second
}

// findEarlierFailureTime returns how long calls took to fail before the processes were restarted, or 0. New processes
// know nothing of an outage, but the timeline has calls that have ended long after the last progress.
func (d *diagnosis) findEarlierFailureTime() time.Duration {
	if !d.calls.LastProgress.IsZero() || d.failed < activity.SeveralFailures {
		return 0
	}
	for _, s := range slices.Backward(d.samples) {
		if s.HandlerTime > 0 && s.At.Sub(d.lastProgress) >= quietTime {
			return s.HandlerTime
		}
	}
	return 0
}

// measureBusyTime returns for how long events are known to have been in flight since the last progress.
func (d *diagnosis) measureBusyTime() (busy time.Duration) {
	for i := 1; i < len(d.samples); i++ {
		if before := &d.samples[i-1]; before.InFlight > 0 && before.At.After(d.lastProgress) {
			busy += min(d.samples[i].At.Sub(before.At), 2*time.Minute)
		}
	}
	return busy
}

// waitsForRate reports whether a rate is so low that no call was to be expected.
func (d *diagnosis) waitsForRate() bool {
	var interval time.Duration
	for _, rate := range []rheo.Rate{d.g.Config.Rate, d.g.Config.RatePerKey} {
		if rate.Events > 0 {
			interval = max(interval, rate.Per/time.Duration(rate.Events))
		}
	}
	for i := range d.g.Processes {
		interval = max(interval, d.g.Processes[i].CallInterval)
	}
	if interval < stuckAge || d.calls.Running > 0 || d.calls.FailedInRow >= activity.SeveralFailures || d.waitsAgain() {
		return false
	}
	return len(d.selectLimits(rheo.LimitRate)) > 0 || d.hasProgressWithin(activity.SeveralFailures*interval)
}

// isUnobserved reports whether events could be finished right now without a sign of it in the state.
func (d *diagnosis) isUnobserved() bool {
	return !d.hasEvidence && d.Trend.Span == 0 && d.g.InFlight+d.g.Claimable > 0
}

// waitsAgain reports whether handlers have kept asking for waits for two minutes after the end of the first.
func (d *diagnosis) waitsAgain() bool {
	since := d.Timeline.WaitsAgainSince
	return !since.IsZero() && d.Now.Sub(since) >= 2*time.Minute
}

// hasConsumer also trusts leases, because a process can fetch before the store has its first heartbeat.
func (d *diagnosis) hasConsumer() bool { return d.g.HasConsumers || d.g.InFlight > 0 }

// areConsumersGone is false for a new group whose first consumer has yet to start.
func (d *diagnosis) areConsumersGone() bool {
	hadSome := len(d.Timeline.Samples) > 0 || d.Now.Add(-d.g.Idle).Sub(d.g.CreatedAt) > backlogAge
	return !d.hasConsumer() && hadSome
}
