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

// Raising a limit that is not the bottleneck only puts more load on whatever is. This file therefore measures how much
// of each limit the handlers really use. Leased events are no evidence of that, because they also include events that
// are being fetched or acknowledged.

const (
	// usedShare is the share from which a limit counts as used up.
	usedShare = 0.8
	// slowLatency is the duration from which a store call counts as slow.
	slowLatency = 100 * time.Millisecond
)

// countHandlers returns the Concurrency of all processes together. A receiver has none.
func (d *diagnosis) countHandlers() (handlers int) {
	for i := range d.g.Processes {
		handlers += d.g.Processes[i].Concurrency
	}
	return handlers
}

// measureBusyHandlers returns how many calls are running at once, on average.
func (d *diagnosis) measureBusyHandlers() (busy float64) {
	for i := range d.g.Processes {
		p := &d.g.Processes[i]
		a := (*activity.Report)(p.Activity)
		if a == nil || a.Span <= 0 {
			continue
		}
		calls := a.BusyPerSecond.Seconds()
		if calls == 0 || p.Concurrency == 0 { // an earlier release, or a receiver, whose events each take a slot
			worked := float64(a.CountResults())*a.HandlerTime.Seconds() + float64(a.Running)*a.OldestCall.Seconds()/2
			calls = worked / a.Span.Seconds()
		}
		busy += min(calls, float64(cmp.Or(p.Concurrency, math.MaxInt)))
	}
	return busy
}

// usesSlots reports whether the handlers keep nearly this many calls running.
func (d *diagnosis) usesSlots(slots int) bool {
	return slots > 0 && d.hasEvidence && d.measureBusyHandlers() >= usedShare*float64(slots)
}

// measureThroughput returns the successful calls per second. The trend is more recent than the heartbeats, but it
// lacks the steps of long jobs and includes the events that a filter skips.
func (d *diagnosis) measureThroughput() float64 {
	if d.hasEvidence && d.calls.Span > 0 && (d.hasFilter() || d.calls.Continued > 0) {
		return float64(d.calls.Succeeded+d.calls.Continued) / d.calls.Span.Seconds()
	}
	return d.Trend.perSecond(d.Trend.Finished)
}

// usesProcessRates reports whether the processes together nearly reach their ConsumerOptions.RateLimit.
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

// isStoreSlow reports whether store calls take long, both in themselves and compared with the handler.
func (d *diagnosis) isStoreSlow() bool {
	return d.calls.StoreLatency >= max(slowLatency, d.calls.HandlerTime/10)
}

// mayAddLoad is false while more calls would not help, or would make things worse. Calls that fail, hang or release
// their events also use up a limit, but raising it would finish nothing.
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

// hasWorkForMore reports whether the ordering would let more than this many calls run, judging by the sampled events.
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

// describeLoad gives the figures on which advice about speed rests.
func (d *diagnosis) describeLoad() string {
	var calls, busy, store string
	if d.calls.HandlerTime >= time.Millisecond {
		calls = "A handler call takes " + formatLatency(d.calls.HandlerTime) + "."
	}
	if d.hasEvidence && d.calls.IsAtWork() && d.countHandlers() > 0 {
		busy = fmt.Sprintf("On average, %.1f of %s are busy.", d.measureBusyHandlers(), wording.Count(d.countHandlers(), "handler"))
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
