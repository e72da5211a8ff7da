package delivery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// On a store without locks, a call that keeps losing its compare-and-swap retries with exponential backoff and full
// jitter, so that the same processes don't collide again. These numbers affect only speed. Without the backoff, the
// twenty processes in TestSimulatedFleet/backoff make twice as many round trips.
const (
	firstBackoff = time.Millisecond
	maxDoublings = 6 // up to 64ms

	// A wait is capped at ceilingInTries times the duration of the last try, which may have taken many round trips.
	// That cap is itself clamped to these bounds.
	ceilingInTries = 4
	lowestCeiling  = 250 * time.Millisecond
	highestCeiling = 2 * time.Second
)

type backoff struct {
	isUrgent  bool // retry without waiting, to overtake the calls that back off
	conflicts int
	tryBegan  time.Time // zero during the first try
}

// waitAfterConflict blocks until the next try may start. A single conflict may be bad luck, so the first retry is
// immediate.
func (b *backoff) waitAfterConflict(ctx context.Context) error {
	b.conflicts++
	if b.conflicts > 1 && !b.isUrgent {
		timer := time.NewTimer(rand.N(longestWait(b.conflicts, time.Since(b.tryBegan))))
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
			return fmt.Errorf("the context ended while other processes changed the same partition: %w", ctx.Err())
		}
	}
	b.tryBegan = time.Now()
	return ctx.Err()
}

// longestWait returns the upper bound for the wait, given at least two conflicts.
func longestWait(conflicts int, lastTry time.Duration) time.Duration {
	exponential := firstBackoff << min(conflicts-2, maxDoublings)
	forSlowTries := lastTry * time.Duration(conflicts) / 2 // on a slow network, 64ms is too short
	ceiling := min(max(ceilingInTries*lastTry, lowestCeiling), highestCeiling)
	return min(max(exponential, forSlowTries), ceiling)
}
