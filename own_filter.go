package rheo

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/timing"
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
	where   []store.Predicate
	encoded string        // the Filter as JSON, for the heartbeat
	leftOut *leftOutTypes // may be nil
}

// find returns the zero value if the program has not set a filter.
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

// rememberFilter records the validated filter from an EnsureGroup call. As in the store, an empty filter changes
// nothing.
func (g *Group) rememberFilter(filter *Filter, leftOut *leftOutTypes) {
	where, _ := filter.parse()
	if len(where) > 0 {
		g.ownFilter = &where
		g.stream.client.ownFilters.byGroup.Store(g.storeName(), ownFilter{where: where, encoded: string(JSON(filter)), leftOut: leftOut})
	}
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

// decodeFilter returns nil if encoded is not a filter in JSON.
func decodeFilter(encoded string) *Filter {
	var filter Filter
	if json.Unmarshal([]byte(encoded), &filter) != nil {
		return nil
	}
	return &filter
}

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
