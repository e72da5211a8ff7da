package memstore

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/store"
)

// heartbeats holds each client's heartbeat, by client ID.
type heartbeats struct {
	mu      sync.Mutex
	records map[int64]store.Heartbeat
	// noGroup holds the limit records that belong to no group (the zero [store.LimitGroup]). It has its own lock.
	noGroup group
}

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (m *memStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.heartbeats.mu.Lock()
	defer m.heartbeats.mu.Unlock()
	now := m.now()
	maps.DeleteFunc(m.heartbeats.records, func(_ int64, h store.Heartbeat) bool { return now.Sub(h.SavedAt) >= store.HeartbeatRetention })
	m.heartbeats.records[id] = store.Heartbeat{SavedAt: now, Value: value}
	return nil
}

// Heartbeats implements [store.HeartbeatKeeper].
func (m *memStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	m.heartbeats.mu.Lock()
	defer m.heartbeats.mu.Unlock()
	return slices.Collect(maps.Values(m.heartbeats.records)), m.now(), ctx.Err()
}
