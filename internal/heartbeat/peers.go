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

// Peers has the other processes of a group; see [Group]. The SeenAt of a departed one uses this process's clock.
type Peers struct {
	Running, Departed []Process
}

type peerCache struct {
	mu      sync.Mutex
	peers   map[store.GroupName]Peers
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
		return cache.peers[group].Running, cache.err
	}
	cache.triedAt = time.Now() // other callers use the old result while we read a new one
	cache.mu.Unlock()
	return w.ListPeersSince(ctx, group, time.Now())
}

// ListPeersSince is like ListPeers, but the result comes from a read that began after the given time.
func (w *Writer) ListPeersSince(ctx context.Context, group store.GroupName, since time.Time) ([]Process, error) {
	peers, err := w.DescribePeersSince(ctx, group, since)
	return peers.Running, err
}

// DescribePeersSince is like ListPeersSince, but also returns the departed processes.
func (w *Writer) DescribePeersSince(ctx context.Context, group store.GroupName, since time.Time) (Peers, error) {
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

// readPeers returns the other processes of each of the groups, without using the cache.
func (w *Writer) readPeers(ctx context.Context, groups ...store.GroupName) (map[store.GroupName]Peers, error) {
	ctx, cancel := context.WithTimeout(ctx, timing.MinCallTime)
	defer cancel()
	heartbeats, now, err := w.keeper.Heartbeats(ctx)
	if err != nil {
		return nil, err
	}
	isSelf := func(p Process) bool { return p.ID == w.id }
	peers := make(map[store.GroupName]Peers, len(groups))
	for i, group := range Describe(groups, heartbeats, now) {
		for j := range group.Departed {
			p := &group.Departed[j]
			p.SeenAt = time.Now().Add(p.SeenAt.Sub(now))
		}
		peers[groups[i]] = Peers{Running: slices.DeleteFunc(group.Processes, isSelf), Departed: slices.DeleteFunc(group.Departed, isSelf)}
	}
	return peers, nil
}
