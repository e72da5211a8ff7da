package diagnosis

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// A producer on a timer makes the backlog jump and fall, so a single reading says little. A group is keeping up as long
// as its backlog always comes down again. This file therefore looks for growth in the low points, which are the samples
// whose backlog is smaller than in every later sample.
//
//	0 90 40  0 90 40  0 90    one low point, which is the last 0
//	0 90 80 70 60 50 40 30    one low point: an import is being worked off
//	0 90 50 20 99 70 40 99    0, 20 and 40: the group is falling behind

const risingTime = 15 * time.Minute

type lowPoint struct {
	at      time.Time
	backlog int64
}

// countBacklog estimates a sample's backlog, excluding paused and postponed events. Samples don't count those
// separately, so we assume that their share was the same as it is now.
func (d *diagnosis) countBacklog(s *rheo.Sample) int64 {
	if s.IsPaused {
		return 0
	}
	notReached := s.Unfinished - s.InFlight - s.Retrying
	return takeShare(notReached, d.work.backlogNotReached, d.g.NotReached) + takeShare(s.Retrying, d.work.backlogRetrying, d.g.Retrying)
}

// listLowPoints returns the low points, newest first. The current sample is excluded, because the backlog may still
// fall.
func (d *diagnosis) listLowPoints() (points []lowPoint) {
	present := len(d.samples) - 1
	lowest := d.countBacklog(&d.samples[present])
	for i := present - 1; i >= 0; i-- {
		if backlog := d.countBacklog(&d.samples[i]); backlog < lowest {
			lowest = backlog
			points = append(points, lowPoint{d.samples[i].At, backlog})
		}
	}
	return points
}

func (d *diagnosis) doLowPointsRise() bool {
	if d.isRunByDrains() {
		return d.doDrainsFallBehind()
	}
	points := d.listLowPoints()
	if len(points) == 0 || d.work.age < stuckAge {
		return false
	}
	// If the group can clear this backlog in under a minute, it may have dropped to zero between two samples.
	trend := d.trendOver(risingTime)
	if d.work.age < overdueAge && float64(points[0].backlog) < trend.perSecond(trend.Finished)*time.Minute.Seconds() {
		return false
	}
	if d.risesSinceCreation(points) {
		points = append(points, lowPoint{at: d.g.CreatedAt})
	}
	for i := range points {
		if d.isSteadyRise(points[:i+1]) {
			return true
		}
	}
	return false
}

// risesSinceCreation reports whether the group's creation can serve as an extra low point with a backlog of 0. The real
// low points must be rising too, because a new group's initial backlog is not growth.
func (d *diagnosis) risesSinceCreation(points []lowPoint) bool {
	last := points[0]
	first := points[len(points)-1]
	isNew := d.samples[0].At.Sub(d.g.CreatedAt) < 2*time.Minute
	return isNew && first.backlog > 0 && last.backlog-first.backlog >= fewEvents
}

// isSteadyRise reports whether the points have been rising for at least risingTime, in more than one jump, and are
// still rising.
func (d *diagnosis) isSteadyRise(points []lowPoint) bool {
	last := points[0]
	first := points[len(points)-1]
	span := last.at.Sub(first.at)
	rise := last.backlog - first.backlog
	if d.Now.Sub(first.at) < risingTime || rise < fewEvents {
		return false
	}
	hasMiddle := slices.ContainsFunc(points, func(p lowPoint) bool {
		return min(p.at.Sub(first.at), last.at.Sub(p.at)) >= span/3 && min(p.backlog-first.backlog, last.backlog-p.backlog) >= rise/5
	})
	var period time.Duration
	for i := 1; i < len(points); i++ {
		period = max(period, points[i-1].at.Sub(points[i].at))
	}
	// Long calls that start together also end together, and the backlog climbs in between even while the group is
	// catching up. To rule that out, the peaks must rise as well.
	doPeaksRise := d.findPeak(last.at.Add(-span/3), d.Now) > d.findPeak(first.at, first.at.Add(span/2))
	return hasMiddle && doPeaksRise && d.Now.Sub(last.at) <= period+2*time.Minute
}

func (d *diagnosis) findPeak(from, until time.Time) (peak int64) {
	for i := range d.samples {
		s := &d.samples[i]
		if !s.At.Before(from) && !s.At.After(until) {
			peak = max(peak, d.countBacklog(s))
		}
	}
	return peak
}
