package pgstore

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
	"github.com/rheo-go/rheo/store/storekit"
)

// A group should pay only for the events that it wants. So a notice calls its consumers only for the types of its
// filter. The cursor must pass the other events, too, or the lag would grow and retention would keep them. One process
// does that for all events of a second, in one fetch.

// groupWatch exists while a group has consumers or receivers in this process.
type groupWatch struct {
	name      string
	watchers  int
	consumers storekit.Hub
	member    *rotation.Member
	passDelay time.Duration // how long events of other types may stay before the cursor

	mu      sync.Mutex
	types   []string  // of the stored filter, as the last fetch has seen it; nil stands for all
	heardAt time.Time // of new events
}

func (p *pgStore) newGroupWatch(stream, name string) *groupWatch {
	g := &groupWatch{name: name, passDelay: min(cmp.Or(p.options.PollInterval, rotation.MaxDelay), rotation.MaxDelay)}
	g.member = p.joinRotation(stream, name, g.consumers.Wake)
	return g
}

func (g *groupWatch) countWanted(n *notice) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return n.countNew(g.types)
}

func (g *groupWatch) hear(n *notice) {
	if n.WakesAll {
		g.consumers.Wake()
	}
	if n.hasNewEvents() {
		g.mu.Lock()
		g.heardAt = time.Now()
		g.mu.Unlock()
	}
	wanted := g.countWanted(n) + n.Due[g.name]
	if wanted > 0 {
		g.member.Call(n.Ticket, wanted-n.Taken[g.name])
	} else if n.hasNewEvents() {
		g.member.CallLater(g.passDelay)
	}
}

// passOtherTypes makes the groups pass the events that they do not want now, because somebody waits for that.
func (p *pgStore) passOtherTypes(groups []rheo.GroupInfo) {
	for i := range groups {
		g := &groups[i]
		if len(g.Config.Filter.Types) > 0 && g.Unfinished > g.InFlight+g.Retrying {
			p.notifyGroup(g.Stream, g.Name, 1)
		}
	}
}

// isServed reports whether notices call processes for the new events of the group. A poll then leaves these out: in a
// busy stream it would always find some, and wake each group in each process.
func (g *groupWatch) isServed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.heardAt) < g.passDelay
}

// useTypes notes the types of the filter. If they have changed, the old ones may have hidden a notice during the fetch.
func (g *groupWatch) useTypes(types []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.types != nil && !slices.Equal(g.types, types) {
		g.consumers.Wake()
	}
	g.types = types
}

// fetchOutcome describes a fetch for the watch of its group.
type fetchOutcome struct {
	leased int
	left   int      // about how many events another fetch would find
	types  []string // of the stored filter
}

// watchFetch notes that a fetch begins. Call end after it.
func (p *pgStore) watchFetch(r *store.FetchRequest) (end func(fetchOutcome, *store.FetchReport, error)) {
	g := p.watches.findGroup(r.Stream, r.Group)
	if g == nil || r.Alone {
		return func(fetchOutcome, *store.FetchReport, error) {}
	}
	endFetch := g.member.Begin()
	return func(o fetchOutcome, report *store.FetchReport, err error) {
		if err != nil {
			endFetch(rotation.Result{Left: 1})
			return
		}
		g.useTypes(o.types)
		endFetch(rotation.Result{
			Room: r.Max, Taken: o.leased, Left: o.left, IsBlocked: report.KeyWaits, IsPartial: len(r.Partitions) > 0,
			IsPaced: r.Turns != nil || report.Limits.MaxConcurrent > 0,
		})
	}
}
