package rheo

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/store"
)

// In an ordered group, retrying the events of a type that no process handles would block their key for minutes each. A
// process therefore waits once for a peer that handles the type, without using attempts, and from then on rejects the
// type's events at once. It makes no difference whether the program's filter lacks the type or its handler does.

const (
	// rolloutTime is the wait. It covers a canary's restart, and consumers that start later than their publishers.
	rolloutTime = 5 * time.Minute
	// removalTime replaces it if the program has started without a type of the stored filter, as it does after the
	// removal of a handler. Every peer saves its heartbeat within this time.
	removalTime = heartbeat.Interval + 2*time.Second
)

// rejectIfUnhandled returns the result for an event that blocks later ones, and whose type the program has refused.
func rejectIfUnhandled(ctx context.Context, l *lease.Lease, reason error, mayHandle func(heartbeat.Process) bool) error {
	run := consumer.RunOf(l)
	client := groupOf(run).stream.client
	key := groupType{run.Name, l.Event.Type}
	hasWaited := func(heartbeatAge time.Duration) bool {
		peers, err := client.heartbeats.ListPeersSince(ctx, run.Name, time.Now().Add(-heartbeatAge))
		if client.consumers.HasOutage() || err != nil && !lacksHeartbeats(err) { // the heartbeats may be missing
			client.typeWaits.restart(key)
			return false
		}
		isOver, hasBegun := client.typeWaits.check(key, chooseWait(client, key), peers, mayHandle)
		if hasBegun {
			groupOf(run).newLogger().WarnContext(ctx, "no running process handles this type, so its events will become dead letters; "+
				"run a version that handles it, or retire it with rheo.Ignore", "type", key.name)
		}
		if run.IsDrain() { // a drain may end before any wait does, and a newer version's next run may take the event
			age := min(time.Since(l.Event.Timestamp).Abs(), time.Since(run.FilterChangedAt()).Abs())
			return age >= rolloutTime && !slices.ContainsFunc(peers, mayHandle)
		}
		return isOver
	}
	// Check again with a read that began after the fetch, because the cached list may miss a newly started process.
	if hasWaited(time.Second) && hasWaited(l.TimeSinceFetch()) {
		return Reject(reason)
	}
	return run.HandOver(reason, client.refusals.chooseDelay())
}

func chooseWait(c *Client, key groupType) time.Duration {
	if slices.Contains(c.ownFilters.find(key.group).leftOut, key.name) {
		return removalTime
	}
	return rolloutTime
}

type groupType struct {
	group store.GroupName
	name  string
}

// typeWaits tracks how long no process has handled a type. It is safe for concurrent use.
type typeWaits struct {
	mu     sync.Mutex
	byType map[groupType]typeWait
}

type typeWait struct {
	since, checkedAt time.Time
	peer             int64 // the process to which the last event was left, if any
}

func (w *typeWaits) restart(key groupType) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.byType, key)
}

// check begins the wait if no peer may handle the type. The wait is over once that has lasted for its length.
func (w *typeWaits) check(
	key groupType, length time.Duration, peers []heartbeat.Process, mayHandle func(heartbeat.Process) bool,
) (isOver, hasBegun bool) {
	const (
		maxTypes   = 10_000          // a stream can have countless types, so the others share one wait
		longestGap = 2 * time.Minute // a waiting event returns within a minute, unless a peer has handled it
	)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byType == nil {
		w.byType = make(map[groupType]typeWait)
	}
	if _, ok := w.byType[key]; !ok && len(w.byType) >= maxTypes {
		key.name = ""
	}
	wait := w.byType[key]
	candidate := slices.IndexFunc(peers, mayHandle)
	if candidate >= 0 {
		wait.peer = peers[candidate].ID
		w.byType[key] = wait
		return false, false
	}
	// Every new process may handle the type until it refuses it, so only one that has left without refusing counts.
	hasLostPeer := wait.peer != 0 && !slices.ContainsFunc(peers, func(p heartbeat.Process) bool { return p.ID == wait.peer })
	wasCutShort := wait.checkedAt.Sub(wait.since) < length && time.Since(wait.checkedAt) > longestGap
	hasBegun = hasLostPeer || wasCutShort
	if hasBegun {
		wait.since = time.Now()
	}
	w.byType[key] = typeWait{since: wait.since, checkedAt: time.Now()}
	return time.Since(wait.since) >= length, hasBegun
}
