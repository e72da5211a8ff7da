package redisstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var findDueScript = loadScript("find_due")

// FindDue implements [store.DueFinder].
func (rs *redisStore) FindDue(ctx context.Context, groups []store.GroupName) (due []store.GroupName, err error) {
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
			items, names = append(items, scriptItem{k.base, []string{k.meta, k.log, k.state}, []any{name.Group, g.identity}}), append(names, name)
		}
	}
	replies, err := rs.runForEach(ctx, readOnly, findDueScript, items)
	for i, isDue := range replies {
		if isDue == int64(1) {
			due = append(due, names[i])
		}
	}
	return slices.Compact(due), err
}
