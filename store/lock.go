package store

import (
	"context"
	"errors"
	"time"
)

// PartitionLocker is an optional interface for a store that can keep a group's fetches out of one partition for a moment.
// A redrive holds that lock from its last check of the order until its repair is stored. Without a PartitionLocker, a
// later event of the same key can start in between, and overtake the dead letter.
//
// The lock is independent of the group's pause, and rheo.GroupInfo doesn't show it. Only fetches obey it, so leases can
// still be renewed and settled. The rules for rheo.Store's methods apply.
type PartitionLocker interface {
	// LockPartition takes the lock unless another token has it, and doesn't wait for it. A store may have one lock for
	// all of a group's partitions. If the call takes the lock, all leases of earlier fetches are visible by the time it
	// returns, and no fetch leases an event of the partition until the lock expires or is released.
	//
	// If r.Duration is 0, the call instead releases the lock, provided that it still has r.Token.
	LockPartition(ctx context.Context, r LockRequest) (LockResult, error)
}

// LockRequest asks to take or release the lock on one of a group's partitions.
type LockRequest struct {
	Stream, Group string
	Partition     int
	// Token is a random number that identifies the holder. It is never 0, and is used for only one partition.
	Token int64
	// Duration is how long the lock lasts by the store's clock, or 0 to release it.
	Duration time.Duration
}

// LockResult is the answer to a [LockRequest] that asks for the lock.
type LockResult struct {
	// IsTaken is false if another token has the lock.
	IsTaken bool
	// WasLastHolder is true if the same token has had the lock before, and no other token has had it since.
	WasLastHolder bool
}

// LockMargin is how much of a lock's time must be left for a repair; see [RepairRequest].LockToken. It allows for fetches
// that only estimate the store's time.
const LockMargin = 500 * time.Millisecond

// ErrLockLost means that a repair came too late for its lock. A store wraps it together with rheo.ErrUnavailable.
var ErrLockLost = errors.New("the lock on the partition has expired")
