package rheo

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// In a group without a Revision, a process that starts with fewer types may be a new version that has removed a handler,
// or an old one that restarts beside a canary. Only time tells these apart, so EnsureGroup keeps the types that other
// processes ask for, and the process removes such a type later, once its events keep arriving and nobody asks for it.
//
// A process removes only the types that it kept in this way. A type that a canary adds afterwards therefore stays
// in the filter while the canary is down.

// unclaimedTime is how long nobody must have asked for a type. After an outage, every process saves its heartbeat again
// within this time.
const unclaimedTime = heartbeat.Interval + 2*time.Second

// leftOutTypes has the types that a program kept only for its peers when it started.
type leftOutTypes struct {
	mu             sync.Mutex
	unclaimedSince map[string]time.Time // zero unless the last check found no process that asks for the type
}

// keepTypesOfPeers adds to wanted the stored types that other running processes ask for. It returns nil unless wanted
// has left out a type of a group without a revision.
func (g *Group) keepTypesOfPeers(ctx context.Context, stored, wanted *GroupConfig) (*leftOutTypes, error) {
	client := g.stream.client
	missing := subtractTypes(stored.Filter.Types, wanted.Filter.Types)
	if len(missing) == 0 || len(wanted.Filter.Types) == 0 || stored.Revision > 0 || wanted.Revision > 0 || client.role == changes.Operator {
		return nil, nil //nolint:nilnil // there is nothing to remember
	}
	peers, err := client.heartbeats.ReadPeers(ctx, g.storeName())
	if err != nil && !lacksHeartbeats(err) {
		return nil, err
	}
	leftOut := &leftOutTypes{unclaimedSince: make(map[string]time.Time)}
	for _, name := range missing {
		namesType := func(p heartbeat.Process) bool { return slices.Contains(listTypesOf(&p), name) }
		if slices.ContainsFunc(peers[g.storeName()], namesType) {
			wanted.Filter.Types = append(slices.Clip(wanted.Filter.Types), name)
			leftOut.unclaimedSince[name] = time.Time{}
		}
	}
	return leftOut, nil
}

// listTypesOf returns the types in a process's own filter, or nil if the process may want any type.
func listTypesOf(p *heartbeat.Process) []string {
	filter := decodeFilter(p.Filter)
	if filter == nil {
		return nil
	}
	return filter.Types
}

func mayWantType(p *heartbeat.Process, eventType string) bool {
	types := listTypesOf(p)
	return len(types) == 0 || slices.Contains(types, eventType)
}

// hasLeftOut reports whether the program kept the type only for its peers, and hasn't removed it yet.
func (g *Group) hasLeftOut(eventType string) bool {
	leftOut := g.stream.client.ownFilters.find(g.storeName()).leftOut
	if leftOut == nil {
		return false
	}
	leftOut.mu.Lock()
	defer leftOut.mu.Unlock()
	_, ok := leftOut.unclaimedSince[eventType]
	return ok
}

// removeIfUnclaimed is called for an event that the program's filter excludes, with the result of a recent read of the
// peers. It reports whether the event's type is on its way out of the stored filter, in which case the event should wait
// without using an attempt.
func (g *Group) removeIfUnclaimed(ctx context.Context, eventType string, peers []heartbeat.Process, peersErr error) (isLeaving bool) {
	client := g.stream.client
	leftOut := client.ownFilters.find(g.storeName()).leftOut
	if leftOut == nil {
		return false
	}
	leftOut.mu.Lock()
	defer leftOut.mu.Unlock()
	since, ok := leftOut.unclaimedSince[eventType]
	if !ok {
		return false
	}
	isClaimed := slices.ContainsFunc(peers, func(p heartbeat.Process) bool { return mayWantType(&p, eventType) })
	// Handed-over events return within a minute, so an older check belongs to an event that another process has handled.
	isStale := time.Since(since) > unclaimedTime+2*time.Minute
	switch {
	case isClaimed:
		leftOut.unclaimedSince[eventType] = time.Time{}
		return false
	case isStale, client.consumers.HasOutage(), peersErr != nil && !lacksHeartbeats(peersErr):
		leftOut.unclaimedSince[eventType] = time.Now()
	case time.Since(since) >= unclaimedTime:
		if err := g.removeType(ctx, eventType); err != nil {
			g.newLogger().WarnContext(ctx, "cannot remove a type that no process asks for from the filter", "type", eventType, "error", err)
		}
		delete(leftOut.unclaimedSince, eventType)
	}
	return true
}

// removeType removes a type from the stored filter, unless an operator or a program with a revision has taken over.
func (g *Group) removeType(ctx context.Context, eventType string) error {
	ctx, cancel := context.WithTimeout(store.AllowPending(ctx), timing.MinCallTime)
	defer cancel()
	info, err := g.readInfo(ctx)
	if err != nil {
		return err
	}
	next := GroupConfig{Filter: info.Config.Filter}
	next.Filter.Types = subtractTypes(next.Filter.Types, []string{eventType})
	isRemovable := len(next.Filter.Types) > 0 && len(next.Filter.Types) < len(info.Config.Filter.Types)
	if !isRemovable || info.Config.Revision > 0 || info.FilterSetBy != changes.Program {
		return nil
	}
	if err := g.noteWantedFilter(ctx, &info, &next); err != nil {
		return err
	}
	_, err = g.storeConfig(ctx, &next, make([]int64, len(info.Partitions)), &info)
	return err
}

func subtractTypes(types, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(types), func(name string) bool { return slices.Contains(removed, name) })
}
