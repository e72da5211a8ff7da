package rheo

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/store"
)

// A type stays in a group's filter after a rollback or the removal of its handler, so its events are retried and become
// dead letters. In an ordered group, each of them would block its key for minutes. A process therefore waits only once
// for a peer that asks for the type, without using attempts, and from then on rejects the type's events at once.

const (
	// withdrawnTime is the wait for a type that some version has asked for before. After an outage, every process saves
	// its heartbeat again within this time.
	withdrawnTime = heartbeat.Interval + 2*time.Second
	// rolloutTime is the wait for a type that has just been added, whose consumers may not have started yet.
	rolloutTime = 5 * time.Minute
)

// rejectIfUnclaimed returns the result for an event that blocks later ones, and whose type the program doesn't ask for.
func rejectIfUnclaimed(ctx context.Context, l *lease.Lease, refusal heartbeat.Refusal) error {
	run := consumer.RunOf(l)
	client := groupOf(run).stream.client
	client.noteRefusal(run.Name, refusal)
	isAbandoned := func(heartbeatAge time.Duration) bool {
		peers, err := client.heartbeats.ListPeersSince(ctx, run.Name, time.Now().Add(-heartbeatAge))
		asksForType := func(p heartbeat.Process) bool {
			return p.MayHandle(refusal, l.Event.Partition) && mayWantType(&p, refusal.Type)
		}
		switch {
		case slices.ContainsFunc(peers, asksForType):
			client.unclaimed.noteClaimed(run.Name, refusal.Type)
			return false
		case client.consumers.HasOutage(), err != nil && !lacksHeartbeats(err): // the heartbeats may be missing
			client.unclaimed.restartWait(run.Name, refusal.Type)
			return false
		}
		return run.IsDrain() || client.unclaimed.hasWaited(run.Name, refusal.Type) // see mayAwaitNextDrain
	}
	// Check again with a read that began after the fetch, because the cached list may miss a newly started process.
	if isAbandoned(time.Second) && isAbandoned(l.TimeSinceFetch()) {
		return Reject(errUnwanted)
	}
	return run.HandOver(errUnwanted, client.refusals.chooseDelay())
}

// mayAwaitNextDrain reports whether a drain must retry the event as usual, because a newer version's next run may still
// take it. Drains have no heartbeat between their runs and may end before any wait does, so they go by stored times.
func mayAwaitNextDrain(l *lease.Lease) bool {
	run := consumer.RunOf(l)
	return run.IsDrain() && min(time.Since(l.Event.Timestamp), time.Since(run.FilterChangedAt())) < rolloutTime
}

func mayWantType(p *heartbeat.Process, eventType string) bool {
	filter, ok := changes.DecodeFilter[Filter](p.Filter)
	return !ok || len(filter.Types) == 0 || slices.Contains(filter.Types, eventType)
}

// unclaimedTypes tracks how long no process has asked for a type. It is safe for concurrent use.
type unclaimedTypes struct {
	mu     sync.Mutex
	byType map[groupType]*unclaimedType
}

type groupType struct {
	group store.GroupName
	name  string
}

type unclaimedType struct {
	hasShortWait bool
	since        time.Time
	checkedAt    time.Time
}

// find must be called with the lock held. Since a stream can have countless types, those beyond a limit share an entry.
func (u *unclaimedTypes) find(group store.GroupName, name string) *unclaimedType {
	const maxTypes = 10_000
	if u.byType == nil {
		u.byType = make(map[groupType]*unclaimedType)
	}
	key := groupType{group, name}
	if u.byType[key] == nil && len(u.byType) >= maxTypes {
		key = groupType{}
	}
	if u.byType[key] == nil {
		u.byType[key] = new(unclaimedType)
	}
	return u.byType[key]
}

// noteClaimed records that some process asks for the type now.
func (u *unclaimedTypes) noteClaimed(group store.GroupName, name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	*u.find(group, name) = unclaimedType{hasShortWait: true}
}

// noteLeftOut records the types that were already in the filter when the program started without them.
func (u *unclaimedTypes) noteLeftOut(group store.GroupName, names []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, name := range names {
		u.find(group, name).hasShortWait = true
	}
}

func (u *unclaimedTypes) restartWait(group store.GroupName, name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.find(group, name).checkedAt = time.Time{}
}

// hasWaited records that no process asks for the type now, and reports whether that has lasted long enough.
func (u *unclaimedTypes) hasWaited(group store.GroupName, name string) bool {
	// Handed-over events return within a minute, so after a longer gap, another process may have handled some.
	const longestGap = 2 * time.Minute
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.find(group, name)
	if time.Since(t.checkedAt) > longestGap {
		t.since = time.Now()
	}
	t.checkedAt = time.Now()
	if time.Since(t.since) >= rolloutTime {
		t.hasShortWait = true // the rollout is over, so the next event needs only the short wait
	}
	return t.hasShortWait && time.Since(t.since) >= withdrawnTime
}
