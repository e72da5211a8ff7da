package pgstore

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// A group should pay only for the events that it wants, so a notice (a notification's payload) wakes its consumers only
// for the types in its filter. The cursor still has to skip the other events, or the lag would grow and they could
// never be trimmed. One process skips them with a single fetch, after a delay of up to a second.

// groupWatch exists while a group has consumers or receivers in this process.
type groupWatch struct {
	name      string
	watchers  int
	consumers storeparts.Hub
	member    *rotation.Member

	mu    sync.Mutex
	types []string // the stored filter's types as of the last fetch; nil means all
	skips skipSchedule
}

func (p *pgStore) newGroupWatch(stream, name string) *groupWatch {
	interval := min(cmp.Or(p.options.PollInterval, rotation.MaxDelay), rotation.MaxDelay)
	g := &groupWatch{name: name, skips: newSkipSchedule(interval)}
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
	var skipDelay time.Duration
	if n.hasNewEvents() {
		g.mu.Lock()
		g.skips.noteNewEvents(time.Now())
		skipDelay = g.skips.chooseDelay()
		g.mu.Unlock()
	}
	wanted := g.countWanted(n) + n.Due[g.name]
	if wanted > 0 {
		g.member.Call(n.Ticket, wanted-n.Taken[g.name])
	} else if n.hasNewEvents() {
		g.member.CallLater(skipDelay)
	}
}

// skipOtherTypes makes the groups skip their unwanted events immediately, because a caller is waiting for them to catch
// up.
func (p *pgStore) skipOtherTypes(groups []rheo.GroupInfo) {
	for i := range groups {
		g := &groups[i]
		if len(g.Config.Filter.Types) > 0 && g.Unfinished > g.InFlight+g.Retrying {
			p.notifyGroup(g.Stream, g.Name, 1)
		}
	}
}

// isServed reports whether notices have recently been announcing the group's new events. Polls then ignore new events,
// because on a busy stream they would always find some and wake every group in every process.
func (g *groupWatch) isServed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.skips.hasRecentNotice(time.Now())
}

// useTypes records the filter's types. If they have changed, it wakes the consumers, because a notice may have been
// dropped under the old types during the fetch.
func (g *groupWatch) useTypes(types []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.types != nil && !slices.Equal(g.types, types) {
		g.consumers.Wake()
	}
	g.types = types
}

type fetchOutcome struct {
	leased int
	left   int      // roughly how many events another fetch would find
	types  []string // the stored filter's types
}

// watchFetch tells package rotation, which picks the processes to wake, that a fetch is starting. Call end afterwards.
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
