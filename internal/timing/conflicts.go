package timing

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// ConflictBackoff applies, with full jitter, to a call that keeps losing its compare-and-swap on a store without locks,
// so that the same processes don't collide again. These numbers affect only speed. Without the backoff, the twenty
// processes in TestSimulatedFleet/backoff make twice as many round trips.
var ConflictBackoff = Backoff{Min: time.Millisecond, Max: 64 * time.Millisecond}

const (
	// A wait is capped at ceilingInTries times the duration of the last try, which may have taken many round trips.
	// That cap is itself clamped to these bounds.
	ceilingInTries = 4
	lowestCeiling  = 250 * time.Millisecond
	highestCeiling = 2 * time.Second
)

// Conflicts delays the retries of one call that keeps losing a race with other writers. The zero value is ready to use.
type Conflicts struct {
	IsUrgent  bool // retry without waiting, to overtake the calls that back off
	conflicts int
	tryBegan  time.Time // zero during the first try
}

// Wait blocks until the next try may start. A single conflict may be bad luck, so the first retry is
// immediate.
func (c *Conflicts) Wait(ctx context.Context) error {
	c.conflicts++
	if c.conflicts > 1 && !c.IsUrgent {
		delay := rand.N(longestWait(c.conflicts, time.Since(c.tryBegan)))
		if err := Sleep(ctx, delay); err != nil {
			return fmt.Errorf("the context ended while other processes changed the same partition: %w", err)
		}
	}
	c.tryBegan = time.Now()
	return ctx.Err()
}

// longestWait returns the upper bound for the wait, given at least two conflicts.
func longestWait(conflicts int, lastTry time.Duration) time.Duration {
	exponential := ConflictBackoff.Longest(conflicts - 1)
	forSlowTries := lastTry * time.Duration(conflicts) / 2 // on a slow network, 64ms is too short
	ceiling := min(max(ceilingInTries*lastTry, lowestCeiling), highestCeiling)
	return min(max(exponential, forSlowTries), ceiling)
}
