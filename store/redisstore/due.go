package redisstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A process with many idle groups must not fetch from each of them all the time. The two calls here ask about many
// groups with one command: which have an event that is due, and which have nothing unfinished at all.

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

// selectGroups returns the groups that do not exist, and those with a partition for which the script returns 1.
func (rs *redisStore) selectGroups(ctx context.Context, script *script, groups []store.GroupName) (due []store.GroupName, err error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	var items []scriptItem
	var names []store.GroupName // by item
	for _, name := range groups {
		g, err := rs.findGroup(ctx, name.Stream, name.Group)
		if errors.Is(err, rheo.ErrNotFound) {
			due = append(due, name)
			continue
		}
		if err != nil {
			return nil, err
		}
		for p := range g.keys {
			k := &g.keys[p]
			items = append(items, scriptItem{k.base, []string{k.meta, k.log, k.state}, []any{name.Group, g.identity}})
			names = append(names, name)
		}
	}
	replies, err := rs.runForEach(ctx, readOnly, script, items)
	for i, isDue := range replies {
		if isDue == int64(1) {
			due = append(due, names[i])
		}
	}
	return slices.Compact(due), err
}
