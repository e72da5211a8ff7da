package redisstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A process with many idle groups can't afford to keep fetching from each of them. FindDue and FindQuiet check many
// groups at once, to find those that have a due event and those that have no unfinished events at all.
//
// When in doubt, both must report that a group has work. That mistake costs one fetch, whereas the opposite one leaves
// events waiting.

var (
	findDueScript   = loadScript("find_due")
	findQuietScript = loadScript("find_quiet")
)

// FindDue implements [store.DueFinder].
func (rs *redisStore) FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	return rs.selectGroups(ctx, findDueScript, groups)
}

// FindQuiet implements [store.QuietFinder].
func (rs *redisStore) FindQuiet(ctx context.Context, groups []store.GroupName) (quiet []store.GroupName, hasHints bool, err error) {
	busy, err := rs.selectGroups(ctx, findQuietScript, groups)
	if err != nil {
		return nil, false, err
	}
	return storeparts.WithoutGroups(groups, busy), rs.listener.isListening.Load(), nil
}

// selectGroups returns the groups for which the script returns 1 in any partition, along with those that don't exist.
func (rs *redisStore) selectGroups(ctx context.Context, script *script, groups []store.GroupName) (selected []store.GroupName, err error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	var items []scriptItem
	var names []store.GroupName // the group of each item
	for _, name := range groups {
		g, err := rs.findGroup(ctx, name.Stream, name.Group)
		if errors.Is(err, rheo.ErrNotFound) {
			selected = append(selected, name)
			continue
		}
		if err != nil {
			return nil, err
		}
		for p := range g.keys {
			k := &g.keys[p]
			items = append(items, scriptItem{slot: k.base, keys: []string{k.meta, k.log, k.state}, args: []any{name.Group, g.identity}})
			names = append(names, name)
		}
	}
	replies, err := rs.runForEach(ctx, readOnly, script, items)
	for i, reply := range replies {
		if reply == int64(1) {
			selected = append(selected, names[i])
		}
	}
	return slices.Compact(selected), err // a group's partitions are adjacent
}
