package diagnosis

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timeline"
)

// If a scheduled job runs a group with Consumer.Drain, the group has no consumer most of the time, and its events wait
// for the next run. Rheo is not told the job's schedule, so this file infers it from recent runs.

func (d *diagnosis) lastDrain() rheo.DrainRun {
	if runs := d.Timeline.Drains; len(runs) > 0 {
		return runs[len(runs)-1]
	}
	return rheo.DrainRun{}
}

// isRunByDrains reports whether a periodic job runs the group. If the group used to have regular consumers, a single
// drain doesn't count, because it was probably started by hand and must not hide that the service is down.
func (d *diagnosis) isRunByDrains() bool {
	runs := d.Timeline.Drains
	if d.Timeline.LastRun.IsZero() {
		return len(runs) > 0
	}
	return len(runs) > 1 && runs[len(runs)-2].Began.After(d.Timeline.LastRun)
}

func (d *diagnosis) isBetweenDrains() bool { return !d.hasConsumer() && d.isRunByDrains() }

func (d *diagnosis) isDrainStarting() bool {
	hasRunLong := func(p rheo.ProcessInfo) bool { return p.LastSeen.Sub(p.StartedAt) >= stuckAge }
	return d.isRunByDrains() && len(d.selectProcesses(hasRunLong)) == 0
}

// findDrainInterval returns the longest gap between two runs, so that a regular break such as a weekend doesn't look
// like a missed run. It assumes a day until two runs have been recorded.
func (d *diagnosis) findDrainInterval() (interval time.Duration) {
	runs := d.Timeline.Drains
	if len(runs) < 2 {
		return 24 * time.Hour
	}
	for i := 1; i < len(runs); i++ {
		interval = max(interval, runs[i].Began.Sub(runs[i-1].Began))
	}
	return interval
}

// findNextDrain returns when the next run is expected. If the last run took longer than the interval, we assume that
// the scheduler skipped the starts that fell within it.
func (d *diagnosis) findNextDrain() time.Time {
	last := d.lastDrain()
	interval := d.findDrainInterval()
	return last.Began.Add(last.Ended.Sub(last.Began).Truncate(interval) + interval)
}

// isDrainLate tolerates a delay of 5% of the interval, which covers a daylight saving change for a nightly job.
func (d *diagnosis) isDrainLate() bool {
	return d.Now.Sub(d.findNextDrain()) > max(time.Minute, d.findDrainInterval()/20)
}

func (d *diagnosis) countLeftByDrain() int64 {
	return min(d.work.due, d.lastDrain().Left-(d.g.Unfinished-d.work.due))
}

func (d *diagnosis) hasFruitlessDrain() bool {
	last := d.lastDrain()
	hasTried := last.Failed > last.Done || last.Done == 0 && (d.failed > 0 || d.waitsAgain())
	left := d.countLeftByDrain()
	// Count only the unfinished events that this run added, because those of a single failing key pile up over many
	// runs.
	if runs := d.Timeline.Drains; last.Done > 0 && len(runs) > 1 {
		left = min(left, last.Left-runs[len(runs)-2].Left)
	}
	return d.isRunByDrains() && hasTried && left > nextToNone*last.Done
}

// mayLastDrainBeRunning checks that the run is still recording samples, because a killed run never records its end.
func (d *diagnosis) mayLastDrainBeRunning() bool {
	last := d.lastDrain()
	return last.WasRunning && d.hasConsumer() && d.Now.Sub(last.Ended) < 2*timeline.Interval
}

// doDrainsFallBehind reports whether each recent run left more events unfinished than the run before. This must hold
// for at least two runs and 15 minutes. If the stored runs cover less time, the samples must confirm the growth.
func (d *diagnosis) doDrainsFallBehind() bool {
	runs := d.Timeline.Drains
	if d.mayLastDrainBeRunning() {
		runs = runs[:len(runs)-1]
	}
	first := len(runs) - 1
	for first > 0 && runs[first-1].Left < runs[first].Left {
		first--
	}
	if len(runs)-first < 3 {
		return false
	}
	last := runs[len(runs)-1]
	isLasting := last.Ended.Sub(runs[first].Ended) >= risingTime || first == 0 && len(runs) > 5 && d.trendOver(risingTime).grows()
	// Even a healthy run leaves some events: a few retries, and whatever arrived while it was running.
	fallsShort := last.Left-last.Arrived >= max(fewEvents, last.Done/20)
	return isLasting && fallsShort && min(last.Left-runs[first].Left, d.countLeftByDrain()) >= fewEvents && d.work.age > d.Now.Sub(last.Began)
}
