package rates

import (
	"math"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Handlers cannot start at exactly the times that a rate dictates, so rheo.Rate allows a burst: any period may exceed
// the rate by 250 ms worth of events, rounded up. This file divides that burst among three tolerances:
//
//	tolerance  limits                                    at 100/s   without it
//	share      how many events are admitted together     10 events  every event would need its own round trips
//	credit     how far a late key or group catches up    100 ms     every round trip would lower the rate
//	lateness   how long an admitted event waits to start 60 ms      events behind slow handlers would start at once
//
// Their sum must never exceed the burst (TestRandomProcessesKeepTheRates). The lateness is therefore whatever the other
// two leave, and shrinks if you increase them. In the example, 9 of a share's 10 events are early, which accounts for
// 90 ms and leaves 250 - 90 - 100 = 60 ms.

const (
	burstTime = 250 * time.Millisecond
	// Up to shareTime worth of events may be admitted together.
	shareTime = 100 * time.Millisecond
	// The credit is a tenth of the interval between events, clamped to these bounds.
	minCredit = 100 * time.Millisecond
	maxCredit = time.Second
	// maxLateness upholds the guarantee that no handler starts more than 5 seconds after a pause.
	maxLateness = 2 * time.Second
)

// Share returns how many events may be admitted together under a rate. The result is at least 1.
func Share(rate store.Rate) int {
	if rate.Events == 0 {
		return store.MaxBatch
	}
	share := int64(rate.Events) * shareTime.Microseconds() / rate.Per.Microseconds()
	return int(min(max(share, 1), store.MaxBatch))
}

// findCredit returns how far a late event's charge may be backdated, so that the delay does not carry over to the
// following events.
func findCredit(rate store.Rate) time.Duration {
	gap := findCost(rate, 1)
	return min(max(gap/10, minCredit), maxCredit)
}

// Lateness returns how long after its admission an event's handler may still start. If the group has both rates, the
// stricter result applies.
func (r Rule) Lateness() time.Duration {
	lateness := maxLateness
	for _, rate := range []store.Rate{r.Rate, r.PerKey} {
		if rate.Events == 0 {
			continue
		}
		earlyEvents := Share(rate) - 1 // the first event of a share is on time
		burstLeft := findCost(rate, countBurst(rate)-earlyEvents)
		lateness = min(lateness, burstLeft-findCredit(rate))
	}
	return lateness
}

func countBurst(rate store.Rate) int {
	burst := divideUp(int64(rate.Events)*burstTime.Microseconds(), rate.Per.Microseconds())
	return int(min(burst, math.MaxInt))
}

// findCost returns the time that the events use up, rounded up so that the rate is never exceeded.
func findCost(rate store.Rate, events int) time.Duration {
	const most = 100 * 365 * 24 * time.Hour // prevents overflow
	micros := divideUp(int64(events)*rate.Per.Microseconds(), int64(rate.Events))
	return time.Duration(min(micros, most.Microseconds())) * time.Microsecond
}

func divideUp(a, b int64) int64 { return (a + b - 1) / b }
