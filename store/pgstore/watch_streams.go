package pgstore

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// This file delivers notifications to the readers and consumers in this process that are watching a stream. Readers
// such as Tail wake whenever their stream has work. A group's consumers and the mover (mover.go) wake only when package
// rotation picks this process.

// watches holds the streams that have watchers. The zero value is ready to use.
type watches struct {
	mu       sync.Mutex // also guards the watcher counts and writes to streamWatch.groups
	byStream map[string]*streamWatch
}

// streamWatch exists while a stream has watchers in this process.
type streamWatch struct {
	watchers int
	readers  storeparts.Hub
	mover    *mover
	groups   atomic.Pointer[map[string]*groupWatch] // copy on write
}

func (ws *watches) find(stream string) *streamWatch {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.byStream[stream]
}

func (ws *watches) findGroup(stream, group string) *groupWatch {
	w := ws.find(stream)
	if w == nil {
		return nil
	}
	return w.listGroups()[group]
}

func (ws *watches) wakeAll() {
	ws.mu.Lock()
	all := slices.Collect(maps.Values(ws.byStream))
	ws.mu.Unlock()
	for _, w := range all {
		w.hear(&notice{WakesAll: true})
	}
}

// Notify implements [store.Notifier].
func (p *pgStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	defer p.startListener()
	p.watches.mu.Lock()
	defer p.watches.mu.Unlock()
	hints, unwatch := p.addWatcher(stream).readers.Watch()
	return hints, sync.OnceFunc(func() {
		unwatch()
		p.watches.mu.Lock()
		defer p.watches.mu.Unlock()
		p.removeWatcher(stream)
	})
}

// NotifyGroup implements [store.GroupNotifier].
func (p *pgStore) NotifyGroup(stream, group string) (hints <-chan struct{}, stop func()) {
	defer p.startListener()
	p.watches.mu.Lock()
	defer p.watches.mu.Unlock()
	w := p.addWatcher(stream)
	g := w.listGroups()[group]
	if g == nil {
		g = p.newGroupWatch(stream, group)
		w.changeGroups(func(groups map[string]*groupWatch) { groups[group] = g })
	}
	g.watchers++
	hints, unwatch := g.consumers.Watch()
	return hints, sync.OnceFunc(func() {
		unwatch()
		p.watches.mu.Lock()
		defer p.watches.mu.Unlock()
		g.watchers--
		if g.watchers == 0 {
			w.changeGroups(func(groups map[string]*groupWatch) { delete(groups, group) })
			g.member.Stop()
		}
		p.removeWatcher(stream)
	})
}

// addWatcher counts a new watcher of the stream. The caller must hold p.watches.mu, as for removeWatcher.
func (p *pgStore) addWatcher(stream string) *streamWatch {
	if p.watches.byStream == nil {
		p.watches.byStream = make(map[string]*streamWatch)
	}
	w := p.watches.byStream[stream]
	if w == nil {
		w = &streamWatch{mover: p.newMover(stream)}
		w.groups.Store(&map[string]*groupWatch{})
		p.watches.byStream[stream] = w
	}
	w.watchers++
	return w
}

func (p *pgStore) removeWatcher(stream string) {
	w := p.watches.byStream[stream]
	w.watchers--
	if w.watchers == 0 {
		delete(p.watches.byStream, stream)
		w.mover.stop()
		// The user may close the pool next, which would block on this connection.
		p.fetchConn.giveBackIdle(nil)
	}
}

// joinRotation adds this process to those that take turns fetching for a group, or moving staged events.
func (p *pgStore) joinRotation(stream, group string, wake func()) *rotation.Member {
	return rotation.New(rotation.Process{ID: p.id, Wake: wake, Send: func(r rotation.Report) {
		p.sendNotice(&notice{Stream: stream, Reports: map[string]rotation.Report{group: r}})
	}})
}

func (w *streamWatch) listGroups() map[string]*groupWatch { return *w.groups.Load() }

func (w *streamWatch) changeGroups(change func(map[string]*groupWatch)) {
	groups := maps.Clone(w.listGroups())
	change(groups)
	w.groups.Store(&groups)
}

// takeEvents offers new events to this process's consumers before other processes are notified. It returns how many
// each group takes.
func (w *streamWatch) takeEvents(n *notice) map[string]int {
	byGroup := make(map[string]int)
	for name, g := range w.listGroups() {
		taken := g.member.Take(g.countWanted(n))
		if taken > 0 {
			byGroup[name] = taken
		}
	}
	return byGroup
}

func (w *streamWatch) hear(n *notice) {
	groups := w.listGroups()
	for name, report := range n.Reports {
		if name == moversName {
			w.mover.hearReport(n.From, report)
		} else if groups[name] != nil {
			groups[name].member.Hear(n.From, report)
		}
	}
	if n.IsBusy {
		w.mover.hearBusy()
	}
	if !n.hasWork() {
		return
	}
	for _, g := range groups {
		g.hear(n)
	}
	w.readers.Wake()
}
