package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/wording"
)

// Raising a limit that is not the bottleneck only puts more load on the real bottleneck, so this file measures how much
// of each limit the handlers use. Counting leased events would overstate that, because they include events that are
// still being fetched or acknowledged.

const (
	// usedShare is the utilization at which a limit counts as reached.
	usedShare   = 0.8
	slowLatency = 100 * time.Millisecond
)

// countHandlers sums the Concurrency of all processes. Receivers count as 0.
func (d *diagnosis) countHandlers() (handlers int) {
	for i := range d.g.Processes {
		handlers += d.g.Processes[i].Concurrency
	}
	return handlers
}

func (d *diagnosis) measureBusyHandlers() (busy float64) {
	for i := range d.g.Processes {
		p := &d.g.Processes[i]
		a := (*activity.Report)(p.Activity)
		if a == nil || a.Span <= 0 {
			continue
		}
		calls := a.BusyPerSecond.Seconds()
		// In a receiver, every event takes a concurrency slot, so estimate the busy time from the call times.
		if p.Concurrency == 0 {
			worked := float64(a.CountResults())*a.HandlerTime.Seconds() + float64(a.Running)*a.OldestCall.Seconds()/2
			calls = worked / a.Span.Seconds()
		}
		busy += min(calls, float64(cmp.Or(p.Concurrency, math.MaxInt)))
	}
	return busy
}

// usesSlots reports whether the handlers keep most of the given concurrency slots busy.
func (d *diagnosis) usesSlots(slots int) bool {
	return slots > 0 && d.hasEvidence && d.measureBusyHandlers() >= usedShare*float64(slots)
}

// measureThroughput returns the successful calls per second. The store's counts are fresher than the heartbeats, so we
// prefer them unless the group has long jobs, whose steps they miss, or a filter, whose skipped events they include.
func (d *diagnosis) measureThroughput() float64 {
	if d.hasEvidence && d.calls.Span > 0 && (d.hasFilter() || d.calls.Continued > 0) {
		return float64(d.calls.Succeeded+d.calls.Continued) / d.calls.Span.Seconds()
	}
	return d.Trend.perSecond(d.Trend.Finished)
}

func (d *diagnosis) usesProcessRates() bool {
	var allowed float64
	for i := range d.g.Processes {
		interval := d.g.Processes[i].CallInterval
		if interval == 0 {
			return false
		}
		allowed += 1 / interval.Seconds()
	}
	return allowed > 0 && d.measureThroughput() >= usedShare*allowed
}

func (d *diagnosis) isStoreSlow() bool {
	return d.calls.StoreLatency >= max(slowLatency, d.calls.HandlerTime/10)
}

// mayAddLoad reports whether it is safe to advise more concurrency or a higher rate. Calls that fail, hang or release
// their events also use up a limit, but allowing more such calls would finish nothing.
func (d *diagnosis) mayAddLoad() bool {
	if d.hasFinding(PoolFull) || d.verdict == Critical || d.calls.FailedInRow >= activity.SeveralFailures {
		return false
	}
	if !d.calls.IsAtWork() {
		return d.calls.FailedInRow == 0
	}
	useful := d.calls.Succeeded + d.calls.Continued
	return useful > 0 && 5*useful >= 4*d.calls.CountResults()
}

// hasWorkForMore estimates from the sampled events whether the group's ordering and MaxPerKey would allow more than the
// given number of concurrent calls.
func (d *diagnosis) hasWorkForMore(slots int) bool {
	c := &d.g.Config
	if c.Ordering == rheo.OrderingPartition {
		return len(d.g.Partitions) > slots
	}
	perKey := c.MaxPerKey
	if c.Ordering == rheo.OrderingKey {
		perKey = 1
	}
	keys := d.estimateKeyShares()
	isSampleSmall := len(d.Pending)+len(d.NotReached) <= 2*len(keys)
	return perKey <= 0 || isSampleSmall || keys[""] > 0 || perKey*len(keys) > slots
}

func (d *diagnosis) describeLoad() string {
	var calls, busy, store string
	if d.calls.HandlerTime >= time.Millisecond {
		calls = "A handler call takes " + formatLatency(d.calls.HandlerTime) + "."
	}
	if d.hasEvidence && d.calls.IsAtWork() && d.countHandlers() > 0 {
		busy = fmt.Sprintf("On average, %.1f of %s are busy.", d.measureBusyHandlers(), wording.Count(d.countHandlers(), "handler"))
	}
	if d.isDisplaced() {
		busy = "Jobs of other priorities are using all the handlers that it doesn't have."
	}
	if d.calls.StoreLatency >= time.Millisecond {
		store = "A store call takes " + formatLatency(d.calls.StoreLatency) + "."
	}
	return joinSentences(calls, busy, store)
}

func formatLatency(d time.Duration) string {
	if d < 10*time.Second {
		return wording.Number(d.Milliseconds()) + " ms"
	}
	return wording.Duration(d)
}
