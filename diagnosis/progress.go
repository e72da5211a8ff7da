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

// This file measures a group's progress. The best evidence is the call statistics in its processes' heartbeats. Without
// those we fall back on the store's counts, which also treat dead letters and filtered events as finished.

func isSilent(p rheo.ProcessInfo) bool { return p.Idle > heartbeat.Interval+5*time.Second }

func lacksActivity(p rheo.ProcessInfo) bool { return p.Activity == nil }

// readEvidence sums the processes' call statistics and converts their timestamps to the clock of State.Now.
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

// findLastFinish returns a lower bound on when the group last finished an event, according to the store's counts.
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

// isNextToNone reports whether recent successes are negligible compared with the failures and the growth of the
// backlog. It is never true for handlers that are merely slow.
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

func (d *diagnosis) hasProgressingCall() bool {
	busy := d.measureBusyTime()
	switch {
	case d.g.InFlight == 0, d.hasFruitlessDrain() && d.countLeftByDrain() > fewEvents:
		return false
	case !d.hasEvidence:
		return busy < d.callLimit && d.work.counts[afterFailure] <= fewEvents
	// The calls only look recent because the processes keep restarting.
	case busy >= 2*d.callLimit && d.calls.OldestCall < busy/2 && d.calls.Running > 0:
		return false
	case d.calls.Running > 0:
		return d.calls.Progressing > 0 && d.outlastsSetbacks()
	}
	// Events are in flight, but no call is reported. Either the calls started after the last heartbeat, or a batch is
	// still filling up.
	return d.outlastsSetbacks() && !slices.ContainsFunc(d.g.Processes, isSilent)
}

// outlastsSetbacks reports whether a running call may still succeed. If recent calls kept failing or releasing their
// events, the oldest running call must have lasted clearly longer than those calls. Each process checks this for
// itself, but in a large group some have not seen a failure yet.
func (d *diagnosis) outlastsSetbacks() bool {
	earlier := d.findEarlierFailureTime()
	hasSetbacks := d.calls.FailedInRow >= activity.SeveralFailures || d.waitsAgain() || earlier > 0
	return !hasSetbacks || d.calls.OldestCall > 2*cmp.Or(d.calls.HandlerTime, earlier)+time.Second
}

// findEarlierFailureTime returns how long failing calls took before the processes were restarted, or 0. Restarted
// processes know nothing about an ongoing outage, so we search the timeline for calls that ended long after the last
// success.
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

// measureBusyTime returns how long events are known to have been in flight since the last progress.
func (d *diagnosis) measureBusyTime() (busy time.Duration) {
	for i := 1; i < len(d.samples); i++ {
		if before := &d.samples[i-1]; before.InFlight > 0 && before.At.After(d.lastProgress) {
			busy += min(d.samples[i].At.Sub(before.At), 2*time.Minute)
		}
	}
	return busy
}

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

// isUnobserved reports whether the group could be finishing events without our noticing, because we have neither call
// statistics nor a trend.
func (d *diagnosis) isUnobserved() bool {
	return !d.hasEvidence && d.Trend.Span == 0 && d.g.InFlight+d.g.Claimable > 0
}

// waitsAgain reports whether handlers have kept postponing events, with a release or a throttle, for two minutes after
// their first delay expired.
func (d *diagnosis) waitsAgain() bool {
	since := d.Timeline.WaitsAgainSince
	return !since.IsZero() && d.Now.Sub(since) >= 2*time.Minute
}

// hasConsumer also counts leases, because a process can fetch events before its first heartbeat reaches the store.
func (d *diagnosis) hasConsumer() bool { return d.g.HasConsumers || d.g.InFlight > 0 }

// areConsumersGone reports whether the group has lost its consumers. A new group doesn't count.
func (d *diagnosis) areConsumersGone() bool {
	hadSome := len(d.Timeline.Samples) > 0 || d.Now.Add(-d.g.Idle).Sub(d.g.CreatedAt) > backlogAge
	return !d.hasConsumer() && hadSome
}
