package rheo

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// Without a Revision, every start replaces the group's filter, which is right for a new version. However, a process that
// brings back an earlier list of types may belong to a rollback, or may be an old one that restarts in the middle of a
// deploy. Only time tells these apart, so the filter keeps the types of both versions until one version is gone:
//
//	old version {placed, viewed} runs      the filter is {placed, viewed}
//	new version {placed} starts            {placed}
//	an old process restarts                {placed, viewed}
//	the last old process stops             {placed}, a few seconds later
//
// A process removes only types that the group had before the process started. A type that a canary adds later stays in
// the filter while the canary is down, so that its events are not skipped.

// ownTypes is the state of a program without a revision, in a group whose list of types has changed.
type ownTypes struct {
	wanted  []string
	leftOut []string // types of the stored filter and of earlier ones, as of EnsureGroup, that are not wanted
	// isPending is true while the stored filter may differ from what the running processes ask for.
	isPending atomic.Bool
	// unclaimed has the stored types of leftOut that no process asked for at the previous check.
	unclaimed atomic.Pointer[[]string]
}

// newOwnTypes returns nil if the group's filter need not follow the running processes.
func (g *Group) newOwnTypes(info *GroupInfo, wanted *GroupConfig) *ownTypes {
	if wanted.Revision > 0 || info.Config.Revision > 0 || len(wanted.Filter.Types) == 0 || g.stream.client.role != changes.Program {
		return nil
	}
	own := &ownTypes{wanted: changes.UniteTypes(wanted.Filter.Types)}
	stored := changes.UniteTypes(info.Config.Filter.Types)
	if len(info.History.EarlierTypes) == 0 && slices.Equal(stored, own.wanted) {
		return nil
	}
	own.leftOut = subtractTypes(changes.UniteTypes(stored, slices.Concat(info.History.EarlierTypes...)), own.wanted)
	own.isPending.Store(true)
	own.unclaimed.Store(new([]string))
	return own
}

// noteEvent reports whether an event that the program's filter excludes is of a type that the program has left out.
// Either another process asks for that type, or followProcesses is about to remove it. The receiver may be nil.
func (t *ownTypes) noteEvent(eventType string) bool {
	if t == nil || !slices.Contains(t.leftOut, eventType) {
		return false
	}
	t.isPending.Store(true)
	return true
}

// keepTypesOfPeers adds the stored types that other processes ask for to wanted, if wanted returns to an earlier list.
func (g *Group) keepTypesOfPeers(ctx context.Context, own *ownTypes, info *GroupInfo, wanted *GroupConfig) error {
	if own == nil || !slices.ContainsFunc(info.History.EarlierTypes, func(types []string) bool { return slices.Equal(types, own.wanted) }) {
		return nil
	}
	stored := info.Config.Filter.Types
	unclaimed, err := g.findUnclaimed(ctx, subtractTypes(stored, own.wanted))
	wanted.Filter.Types = changes.UniteTypes(own.wanted, subtractTypes(stored, unclaimed))
	return err
}

// findUnclaimed returns those of the types that no other running process asks for. A process that reports no list of
// types may want any of them.
func (g *Group) findUnclaimed(ctx context.Context, types []string) ([]string, error) {
	if len(types) == 0 {
		return nil, nil
	}
	peers, err := g.stream.client.heartbeats.ReadPeers(ctx, g.storeName())
	if err != nil && !lacksHeartbeats(err) {
		return nil, err
	}
	for _, peer := range peers[g.storeName()] {
		filter := decodeFilter(peer.Filter)
		if filter == nil || len(filter.Types) == 0 {
			return nil, nil
		}
		types = subtractTypes(types, filter.Types)
	}
	return types, nil
}

// followProcesses removes the left-out types that were unclaimed at two checks in a row. It also restores the program's
// own types, which a peer may have removed before this process had saved its first heartbeat.
func (g *Group) followProcesses(ctx context.Context) error {
	client := g.stream.client
	filter := client.ownFilters.find(g.storeName())
	own := filter.types
	if own == nil || !own.isPending.Load() {
		return nil
	}
	info, err := g.readInfo(store.AllowPending(ctx))
	if err != nil {
		return err
	}
	stored := changes.UniteTypes(info.Config.Filter.Types)
	if info.Config.Revision > 0 || info.FilterSetBy != changes.Program || len(stored) == 0 { // somebody has taken over
		client.ownFilters.byGroup.CompareAndSwap(g.storeName(), filter, &ownFilter{where: filter.where, encoded: filter.encoded})
		return nil
	}
	kept := subtractTypes(stored, own.leftOut)
	unclaimed, err := g.findUnclaimed(ctx, subtractTypes(stored, kept))
	if err != nil {
		return err
	}
	unclaimedBefore := *own.unclaimed.Swap(&unclaimed)
	removed := subtractTypes(unclaimed, subtractTypes(unclaimed, unclaimedBefore))
	next := GroupConfig{Filter: info.Config.Filter}
	next.Filter.Types = changes.UniteTypes(own.wanted, subtractTypes(stored, removed))
	if slices.Equal(next.Filter.Types, stored) {
		own.isPending.Store(len(kept) < len(stored))
		return nil
	}
	own.unclaimed.Store(new([]string)) // a type that comes back needs two checks again
	if err := g.noteWantedFilter(ctx, &info, &next); err != nil {
		return err
	}
	_, err = g.storeConfig(ctx, &next, make([]int64, len(info.Partitions)), &info)
	return err
}

func subtractTypes(types, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(types), func(name string) bool { return slices.Contains(removed, name) })
}
