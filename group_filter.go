package rheo

import (
	"context"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// A group's stored filter may come from another version of the program. The client therefore remembers the filters that
// its own program passed to EnsureGroup, and internal/consumer/unwanted.go keeps all other events away from the
// handlers.

// ownFilters holds the filter that the client last requested for each group.
type ownFilters struct {
	byGroup sync.Map // store.GroupName → ownFilter
}

type ownFilter struct {
	where    []store.Predicate
	encoded  string   // the Filter as JSON, for the heartbeat
	wantsAll bool     // the program has called EnsureGroup, but never with a filter
	leftOut  []string // the types that the stored filter had in addition when the program started
}

// find returns the zero value if the program has not called EnsureGroup.
func (f *ownFilters) find(name store.GroupName) ownFilter {
	found, _ := f.byGroup.Load(name)
	filter, _ := found.(ownFilter)
	return filter
}

func (f *ownFilters) forgetGroup(name store.GroupName) { f.byGroup.Delete(name) }

func (f *ownFilters) forgetStream(stream string) {
	for name := range f.byGroup.Range {
		if name.(store.GroupName).Stream == stream {
			f.byGroup.Delete(name)
		}
	}
}

// rememberFilter records the validated filter from an EnsureGroup call. As in the store, an empty filter doesn't
// replace an earlier one.
func (g *Group) rememberFilter(filter *Filter) {
	c := g.stream.client
	where, _ := filter.parse()
	if len(where) == 0 {
		c.ownFilters.byGroup.LoadOrStore(g.storeName(), ownFilter{wantsAll: c.role == changes.Program})
		return
	}
	g.ownFilter = &where
	c.ownFilters.byGroup.Store(g.storeName(), ownFilter{where: where, encoded: string(JSON(filter))})
}

// keepTypes returns wanted with the types that the store keeps in spite of it, because only an operator removes one.
func (g *Group) keepTypes(stored *Filter, wanted Filter) Filter {
	if len(wanted.Types) > 0 && g.stream.client.role != changes.Operator {
		wanted.Types = slices.Concat(wanted.Types, changes.SubtractTypes(stored.Types, wanted.Types))
	}
	return wanted
}

// noteLeftOutTypes remembers and logs the stored types that a starting program lacks.
func (g *Group) noteLeftOutTypes(ctx context.Context, stored, wanted *Filter) {
	leftOut := changes.SubtractTypes(stored.Types, wanted.Types)
	if len(leftOut) == 0 || len(wanted.Types) == 0 {
		return
	}
	own := g.stream.client.ownFilters.find(g.storeName())
	own.leftOut = leftOut
	g.stream.client.ownFilters.byGroup.Store(g.storeName(), own)
	g.newLogger().InfoContext(ctx, "the group keeps types that this program lacks; if no process handles them any more, "+
		"retire them with rheo.Ignore, or their events become dead letters", "types", leftOut)
}

// listOwnFilters returns up to two filters: the one with which the program obtained g, and the one that it most
// recently passed to EnsureGroup. Including the latter lets a program widen the filter of a running consumer.
func (g *Group) listOwnFilters() (filters [][]store.Predicate) {
	if g.ownFilter != nil {
		filters = append(filters, *g.ownFilter)
	}
	last := g.stream.client.ownFilters.find(g.storeName()).where
	if len(last) > 0 {
		filters = append(filters, last)
	}
	return filters
}

// asksForType reports whether the program's filters select at least some events of the event's type.
func (g *Group) asksForType(e *Event) bool {
	return slices.ContainsFunc(g.listOwnFilters(), func(where []store.Predicate) bool {
		onType := slices.DeleteFunc(slices.Clone(where), func(p store.Predicate) bool { return p.Field != "type" })
		return meetsAll(onType, e)
	})
}

func (c *Client) listFilters() map[store.GroupName]string {
	filters := make(map[store.GroupName]string)
	for _, name := range c.listRunning() {
		own := c.ownFilters.find(name)
		if own.encoded != "" {
			filters[name] = own.encoded
		}
	}
	return filters
}
