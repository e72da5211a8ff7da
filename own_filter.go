package rheo

import (
	"sync"

	"github.com/rheo-go/rheo/store"
)

// The stored filter of a group may come from another version of the program. So a client remembers the filters that
// its own program has passed to EnsureGroup. internal/consumer/unwanted.go keeps other events from the handlers.

// ownFilters has the last filter that a client has asked for in each group.
type ownFilters struct {
	byGroup sync.Map // store.GroupName → []store.Predicate
}

// find returns nil if the program has named no filter.
func (f *ownFilters) find(name store.GroupName) []store.Predicate {
	found, _ := f.byGroup.Load(name)
	where, _ := found.([]store.Predicate)
	return where
}

func (f *ownFilters) forgetGroup(name store.GroupName) { f.byGroup.Delete(name) }

func (f *ownFilters) forgetStream(stream string) {
	for name := range f.byGroup.Range {
		if name.(store.GroupName).Stream == stream {
			f.byGroup.Delete(name)
		}
	}
}

// rememberFilter takes the checked filter of a call of EnsureGroup. An empty one changes nothing, as in the store.
func (g *Group) rememberFilter(filter *Filter) {
	where, _ := filter.parse()
	if len(where) > 0 {
		g.ownFilter = &where
		g.stream.client.ownFilters.byGroup.Store(g.storeName(), where)
	}
}

// listOwnFilters returns the filter with which the program has got g, and the last one that it has asked for. So a
// program can widen the filter of a consumer that runs. The list is empty if it has named none.
func (g *Group) listOwnFilters() (filters [][]store.Predicate) {
	if g.ownFilter != nil {
		filters = append(filters, *g.ownFilter)
	}
	last := g.stream.client.ownFilters.find(g.storeName())
	if len(last) > 0 {
		filters = append(filters, last)
	}
	return filters
}
