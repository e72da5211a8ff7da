package store

import (
	"context"
	"time"
)

// HeartbeatKeeper is an optional interface for a store that keeps one record per consumer process, so that
// rheo.GroupInfo can list the processes. Without it, a store knows only when KeepAlive was last called for each
// group, so a missing consumer is noticed after two minutes instead of 45 seconds. The rules for rheo.Store's methods
// apply.
type HeartbeatKeeper interface {
	// SaveHeartbeat inserts or replaces the record with the given positive ID. The value is at most [MaxHeartbeatBytes]
	// long. SaveHeartbeat also removes records older than [HeartbeatRetention], but may stop after removing 100.
	SaveHeartbeat(ctx context.Context, id int64, value string) error
	// Heartbeats returns the records in any order, along with the store's current time. It may limit the result to
	// the newest [MaxHeartbeats], and may include records older than [HeartbeatRetention].
	Heartbeats(ctx context.Context) (records []Heartbeat, now time.Time, err error)
}

// Heartbeat is the record of one process.
type Heartbeat struct {
	// SavedAt is the time of the last SaveHeartbeat, according to the store's clock.
	SavedAt time.Time
	Value   string
}

// The limits of a [HeartbeatKeeper].
const (
	HeartbeatRetention = 3 * time.Minute
	MaxHeartbeatBytes  = 60_000
	MaxHeartbeats      = 10_000
)
