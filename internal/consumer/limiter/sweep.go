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

type sweepPlan struct {
	at        timing.Deadline
	hadLimits bool // at the last call of planSweep
}

// noteExpiry plans the removal of a record that expires after the delay.
func (p *sweepPlan) noteExpiry(delay time.Duration) { p.at.Tighten(timing.After(delay + sweepDelay)) }

// planSweep returns when to sweep. If limits have begun or ended since the last call, that is now: a run may be too short for a regular sweep
// (TestShortRunsRemoveRecords), and a group without limits has no regular sweeps.
func (m *Limiter) planSweep() timing.Deadline {
	isCertain := m.rule.HasRate() || m.clock.isKnown // without the store's time, Limits.WaitsUntil may be long past
	hasLimits := m.needsRecords() && isCertain && m.group.Records.Unsupported == nil
	if hasLimits != m.sweep.hadLimits {
		m.sweep.hadLimits = hasLimits
		m.sweep.at = timing.After(0)
	}
	return m.sweep.at
}

// sweepRecords removes one page of expired records.
func (m *Limiter) sweepRecords(ctx context.Context) error {
	hasMore, err := m.group.Records.RemoveExpired(ctx)
	switch {
	case hasMore: // the sweep stays due
	case m.sweep.hadLimits, err != nil:
		m.sweep.at = timing.After(sweepInterval)
	default:
		m.sweep.at = timing.Deadline{}
	}
	return err
}
