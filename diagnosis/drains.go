package diagnosis

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timeline"
)

// A group that Drain runs has no consumer most of the time, and its events wait for the next run. Nobody tells Rheo the
// schedule, so this file learns it from the last runs.

// lastDrain returns the zero value if there is none.
func (d *diagnosis) lastDrain() rheo.DrainRun {
	if runs := d.Timeline.Drains; len(runs) > 0 {
		return runs[len(runs)-1]
	}
	return rheo.DrainRun{}
}

// isRunByDrains is false after a single drain of a group that other consumers have run. That one was probably started
// by hand, and must not hide that the service is down.
func (d *diagnosis) isRunByDrains() bool {
	runs := d.Timeline.Drains
	if d.Timeline.LastRun.IsZero() {
		return len(runs) > 0
	}
	return len(runs) > 1 && runs[len(runs)-2].Began.After(d.Timeline.LastRun)
}

func (d *diagnosis) isBetweenDrains() bool { return !d.hasConsumer() && d.isRunByDrains() }

// isDrainStarting reports whether the job has only just started, so that the idle time before it means nothing.
func (d *diagnosis) isDrainStarting() bool {
	hasRunLong := func(p rheo.ProcessInfo) bool { return p.LastSeen.Sub(p.StartedAt) >= stuckAge }
	return d.isRunByDrains() && len(d.selectProcesses(hasRunLong)) == 0
}

// findDrainInterval returns the longest time between two runs, so that a weekend is none too long. It assumes a day
// until there are two runs.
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

// findNextDrain returns when a run is expected. A job that outlasts its interval skips the starts in between.
func (d *diagnosis) findNextDrain() time.Time {
	last := d.lastDrain()
	interval := d.findDrainInterval()
	return last.Began.Add(last.Ended.Sub(last.Began).Truncate(interval) + interval)
}

// isDrainLate allows a twentieth of the interval, which covers daylight saving time in a nightly job.
func (d *diagnosis) isDrainLate() bool {
	return d.Now.Sub(d.findNextDrain()) > max(time.Minute, d.findDrainInterval()/20)
}

func (d *diagnosis) countLeftByDrain() int64 {
	return min(d.work.due, d.lastDrain().Left-(d.g.Unfinished-d.work.due))
}

// hasFruitlessDrain reports whether the last run has tried, and has done next to none of its work.
func (d *diagnosis) hasFruitlessDrain() bool {
	last := d.lastDrain()
	hasTried := last.Failed > last.Done || last.Done == 0 && (d.failed > 0 || d.waitsAgain())
	left := d.countLeftByDrain()
	if runs := d.Timeline.Drains; last.Done > 0 && len(runs) > 1 { // the events of one failing key pile up over many runs
		left = min(left, last.Left-runs[len(runs)-2].Left)
	}
	return d.isRunByDrains() && hasTried && left > nextToNone*last.Done
}

// mayLastDrainGoOn is false for a run that was killed, once it has missed a sample.
func (d *diagnosis) mayLastDrainGoOn() bool {
	last := d.lastDrain()
	return last.WasRunning && d.hasConsumer() && d.Now.Sub(last.Ended) < 2*timeline.Interval
}

// doDrainsFallBehind reports whether each run of a quarter of an hour, and at least each of two, has left more than the
// one before. If the stored runs cover less time, the samples must show the growth.
func (d *diagnosis) doDrainsFallBehind() bool {
	runs := d.Timeline.Drains
	if d.mayLastDrainGoOn() {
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
	// A healthy run leaves events, too: those that arrive meanwhile, and a few retries.
	fallsShort := last.Left-last.Arrived >= max(fewEvents, last.Done/20)
	return isLasting && fallsShort && min(last.Left-runs[first].Left, d.countLeftByDrain()) >= fewEvents && d.work.age > d.Now.Sub(last.Began)
}
