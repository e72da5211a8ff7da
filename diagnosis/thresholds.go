package diagnosis

import "time"

// Several rules share each of these thresholds, so a change can affect the verdict, the findings and what a Reader
// loads.
const (
	backlogAge = 5 * time.Second
	// stuckAge is how old events must be before a group that finishes nothing counts as stuck.
	stuckAge = 30 * time.Second
	// normalAge is how long an event may wait for a process to start, or for a retry to succeed.
	normalAge = time.Minute
	// quietTime is how long a group with overdue work may go without progress.
	quietTime  = 3 * time.Minute
	overdueAge = 5 * time.Minute
	// oldAge is the age at which an event needs attention, if we know nothing else about it.
	oldAge   = time.Hour
	recently = 24 * time.Hour

	// Up to fewEvents failures are treated as isolated cases, and a change by fewer events is treated as noise.
	fewEvents = 10
	// A group is doing next to nothing if it leaves more than nextToNone events behind per success.
	nextToNone = 20
	// Even a healthy group has occasional failures, so an event only counts as failing after severalAttempts, or when
	// its next attempt is at least longWait away.
	severalAttempts = 3
	longWait        = 10 * time.Second
)
