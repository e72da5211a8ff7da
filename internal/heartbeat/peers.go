package heartbeat

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// peerCacheTime is how long all of a client's groups reuse one read of the heartbeats.
const peerCacheTime = 5 * time.Second

type peerCache struct {
	mu     sync.Mutex
	counts map[store.GroupName]int
	readAt time.Time
}

// CountPeers returns how many other processes run a group. The result may be a few seconds out of date, and is 0 if the
// heartbeats cannot be read.
func (w *Writer) CountPeers(ctx context.Context, group store.GroupName) int {
	cache := &w.peers
	cache.mu.Lock()
	isFresh := time.Since(cache.readAt) < peerCacheTime
	count := cache.counts[group]
	if !isFresh {
		cache.readAt = time.Now() // other callers use the old counts while we read new ones
	}
	cache.mu.Unlock()
	if isFresh {
		return count
	}

	counts := w.readPeers(ctx)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.counts = counts
	return counts[group]
}

func (w *Writer) readPeers(ctx context.Context) map[store.GroupName]int {
	ctx, cancel := context.WithTimeout(ctx, timing.MinCallTime)
	defer cancel()
	heartbeats, now, err := w.keeper.Heartbeats(ctx)
	if err != nil {
		return nil
	}
	names := slices.Collect(maps.Keys(w.listRunning()))
	counts := make(map[store.GroupName]int, len(names))
	for i, group := range Describe(names, heartbeats, now) {
		counts[names[i]] = max(len(group.Processes)-1, 0) // don't count this process
	}
	return counts
}
