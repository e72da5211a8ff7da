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
	mu      sync.Mutex
	peers   map[store.GroupName][]Process
	err     error
	readAt  time.Time // when the read that returned peers and err began
	triedAt time.Time // when the latest read began
}

// ListPeers returns the other processes that run one of this process's groups. The result may be a few seconds out of
// date, and the caller must not modify it.
func (w *Writer) ListPeers(ctx context.Context, group store.GroupName) ([]Process, error) {
	cache := &w.peers
	cache.mu.Lock()
	if time.Since(cache.triedAt) < peerCacheTime {
		defer cache.mu.Unlock()
		return cache.peers[group], cache.err
	}
	cache.triedAt = time.Now() // other callers use the old result while we read a new one
	cache.mu.Unlock()
	return w.ListPeersSince(ctx, group, time.Now())
}

// ListPeersSince is like ListPeers, but the result comes from a read that began after the given time.
func (w *Writer) ListPeersSince(ctx context.Context, group store.GroupName, since time.Time) ([]Process, error) {
	cache := &w.peers
	cache.mu.Lock()
	if cache.readAt.After(since) {
		defer cache.mu.Unlock()
		return cache.peers[group], cache.err
	}
	cache.mu.Unlock()

	began := time.Now()
	peers, err := w.readPeers(ctx, slices.Collect(maps.Keys(w.listRunning()))...)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if !began.Before(cache.readAt) {
		cache.peers = peers
		cache.err = err
		cache.readAt = began
	}
	return peers[group], err
}

// readPeers returns the other processes that run each of the groups, without using the cache.
func (w *Writer) readPeers(ctx context.Context, groups ...store.GroupName) (map[store.GroupName][]Process, error) {
	ctx, cancel := context.WithTimeout(ctx, timing.MinCallTime)
	defer cancel()
	heartbeats, now, err := w.keeper.Heartbeats(ctx)
	if err != nil {
		return nil, err
	}
	peers := make(map[store.GroupName][]Process, len(groups))
	for i, group := range Describe(groups, heartbeats, now) {
		peers[groups[i]] = slices.DeleteFunc(group.Processes, func(p Process) bool { return p.ID == w.id })
	}
	return peers, nil
}
