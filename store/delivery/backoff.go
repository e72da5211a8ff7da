package delivery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// This file spaces out the tries of a call whose compare-and-swap fails because other processes are faster. It matters on a store without locks.
// It uses exponential backoff with full jitter, so that the same processes do not meet again.
//
// The numbers change only speed. TestSimulatedFleet/backoff needs the rule: without it, twenty processes make twice as many round trips.
const (
	firstBackoff = time.Millisecond
	maxDoublings = 6 // up to 64ms

	// The ceiling of a wait is ceilingInTries times the duration of the last try, within these bounds. A try can take many round trips.
	ceilingInTries = 4
	lowestCeiling  = 250 * time.Millisecond
	highestCeiling = 2 * time.Second
)

// backoff belongs to one call. The zero value is ready.
type backoff struct {
	isUrgent  bool // the call never waits, and so gets ahead of calls that back off
	conflicts int
	tryBegan  time.Time // set from the second try on
}

// waitAfterConflict returns when the next try may begin. The first conflict may be chance, so the second try follows at once.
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

// longestWait returns the upper bound of the wait after two or more conflicts.
func longestWait(conflicts int, lastTry time.Duration) time.Duration {
	exponential := firstBackoff << min(conflicts-2, maxDoublings)
	forSlowTries := lastTry * time.Duration(conflicts) / 2 // milliseconds are too short to separate tries across a network
	ceiling := min(max(ceilingInTries*lastTry, lowestCeiling), highestCeiling)
	return min(max(exponential, forSlowTries), ceiling)
}
