package limiter

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// A record that has expired says no more than a missing one. Consumers sweep such records away, so that a million keys leave nothing behind.
const (
	sweepDelay    = 10 * time.Second // after a charge of this process has expired (TestKeysWithRateLeaveNothingBehind)
	sweepInterval = 5 * time.Minute  // while the group has limits, and after an error
)

// planSweep returns when to sweep. If limits have begun or ended since the last call, that is now: a run may be too short for a regular sweep
// (TestShortRunsRemoveRecords), and a group without limits has no regular sweeps.
func (m *Limiter) planSweep() timing.Deadline {
	isCertain := m.rule.HasRate() || m.clock.isKnown // without the store's time, Limits.WaitsUntil may be long past
	hasLimits := m.needsRecords() && isCertain && m.group.Records.Unsupported == nil
	if hasLimits != m.hadLimits {
		m.hadLimits = hasLimits
		m.sweepAt = timing.After(0)
	}
	return m.sweepAt
}

// sweepRecords removes one page of expired records.
func (m *Limiter) sweepRecords(ctx context.Context) error {
	hasMore, err := m.group.Records.RemoveExpired(ctx)
	switch {
	case hasMore: // sweepAt stays due
	case m.hadLimits, err != nil:
		m.sweepAt = timing.After(sweepInterval)
	default:
		m.sweepAt = timing.Deadline{}
	}
	return err
}
