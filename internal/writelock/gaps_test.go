package writelock

import (
	"testing"
	"testing/synctest"
	"time"
)

// A process that has waited for the lock gets it early in another's gap, and must leave a whole sleep of that gap free.
func TestGapOfAnotherProcessStaysFree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for lateness := time.Duration(0); lateness < longestSleep; lateness += time.Millisecond {
			var g gaps
			gapStart := time.Now().Truncate(period).Add(2 * period)
			askedAt := time.Now()
			time.Sleep(time.Until(gapStart.Add(lateness)))
			isGapDue := g.noteBegin(askedAt)
			returnsAfter := lateness + g.findDelay(time.Now())
			if !isGapDue || returnsAfter <= longestSleep {
				t.Fatalf("after getting the lock %v into a gap, the process returns %v into it", lateness, returnsAfter)
			}
		}
	})
}
