package limiter

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// An expired record is equivalent to a missing one. Consumers delete expired records so that they don't pile up.
const (
	sweepDelay    = 10 * time.Second // after one of our charges expires (TestKeysWithRateLeaveNothingBehind)
	minSweepDelay = time.Minute      // after the charge itself
	sweepInterval = 5 * time.Minute  // while the group has limits, and after an error
)

type sweepPlan struct {
	at        timing.Deadline
	hadLimits bool // at the last call of planSweep
}

// noteExpiry schedules a sweep for a record that expires after delay. Under a high rate, records expire within seconds,
// but sweeping that often would delete the records of keys that are about to be charged again. While an old snapshot is
// open, PostgreSQL would also read all their dead versions for each sweep, and again to recreate each record.
func (p *sweepPlan) noteExpiry(delay time.Duration) {
	p.at.Tighten(timing.After(max(delay+sweepDelay, minSweepDelay)))
}

// planSweep returns when to sweep. A sweep is due immediately when the group gains or loses its limits, because a
// consumer may stop before the next regular sweep (TestShortRunsRemoveRecords), and a group without limits has none.
func (m *Limiter) planSweep() timing.Deadline {
	// Until we know the store's time, we can't tell whether Limits.WaitsUntil has passed.
	isCertain := m.rule.HasRate() || m.clock.isKnown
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
