package mysqlstore

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// MySQL has no notifications, so one goroutine polls the change counters of every stream that has consumers, and wakes
// the consumers when a counter changes. By default it polls every 10 ms while there is activity, and backs off to 250
// ms when there is none. Events that other processes are handling don't count as activity.

type watcher struct {
	hubs storeparts.Hints

	mu        sync.Mutex
	consumers map[string]int // by stream
	isPolling bool
}

func (w *watcher) wakeStream(name string) { w.hubs.Stream(name).Wake() }

// Notify implements [store.Notifier].
func (m *mysqlStore) Notify(stream string) (notifications <-chan struct{}, stop func()) {
	notifications, unwatch := m.watcher.hubs.Stream(stream).Watch()
	return notifications, m.pollStream(stream, unwatch)
}

// NotifyGroup implements [store.GroupNotifier].
func (m *mysqlStore) NotifyGroup(stream, group string) (notifications <-chan struct{}, stop func()) {
	notifications, unwatch := m.watcher.hubs.Stream(stream).WatchGroup(group, m.options.PollInterval)
	return notifications, m.pollStream(stream, unwatch)
}

// pollStream adds a stream to the polled set until stop is called, which also calls unwatch.
func (m *mysqlStore) pollStream(stream string, unwatch func()) (stop func()) {
	if m.err != nil || m.options.WatchInterval < 0 {
		return unwatch
	}
	if m.watcher.addConsumer(stream) {
		m.life.Go(func() { m.pollChanges(m.life.Context()) })
	}
	return sync.OnceFunc(func() {
		unwatch()
		m.watcher.removeConsumer(stream)
	})
}

func (w *watcher) addConsumer(stream string) (mustStart bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.consumers == nil {
		w.consumers = make(map[string]int)
	}
	w.consumers[stream]++
	mustStart = !w.isPolling
	w.isPolling = true
	return mustStart
}

func (w *watcher) removeConsumer(stream string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.consumers[stream]--
	if w.consumers[stream] == 0 {
		delete(w.consumers, stream)
	}
}

// continuePolling returns the sorted names of the streams that have consumers. If it returns none, the polling
// goroutine must exit.
func (w *watcher) continuePolling() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isPolling = len(w.consumers) > 0
	return slices.Sorted(maps.Keys(w.consumers))
}

func (m *mysqlStore) pollChanges(ctx context.Context) {
	const delayAfterFailure = time.Second
	counters := make(map[string]streamCounters)
	var chooser streamChooser
	failures := storeparts.NewListenerLog(m.options.Logger)
	shortest := m.options.WatchInterval
	for delay := shortest; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
		m.watcher.hubs.WaitUntilNeeded(ctx)
		streams := m.watcher.continuePolling()
		if len(streams) == 0 {
			return
		}
		longest := time.Duration(max(25, len(streams)/2)) * shortest // each stream makes polling more expensive
		chosen := chooser.choose(streams, delay.Seconds()/longest.Seconds(), time.Now())
		changed, err := m.wakeChanged(ctx, chosen, counters)
		for _, name := range changed {
			chooser.noteChange(name, time.Now())
		}
		switch {
		case failures.Note(ctx, err) != nil:
			delay = delayAfterFailure
		case len(changed) > 0:
			delay = shortest
		default:
			delay = min(delay+delay/8, longest)
		}
	}
}

type streamCounters struct{ events, otherChanges int64 }

// wakeChanged polls the streams once and updates counters. It notifies the consumers of changed streams, and starts
// moving any events of committed transactions into the log. It returns the streams that had either kind of activity
// while a consumer was waiting.
func (m *mysqlStore) wakeChanged(ctx context.Context, streams []string, counters map[string]streamCounters) (changed []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // the connection may have died silently
	defer cancel()
	type row struct {
		stream    string
		counters  streamCounters
		hasStaged bool
	}
	rows, err := queryRows(ctx, m.pool, func(rows *sql.Rows, r *row) error {
		return rows.Scan(&r.stream, &r.counters.otherChanges, &r.counters.events, &r.hasStaged)
	}, "count-changes", commaList(streams))
	for _, r := range rows {
		hub := m.watcher.hubs.Stream(r.stream)
		before := counters[r.stream]
		counters[r.stream] = r.counters
		switch {
		case r.counters.otherChanges != before.otherChanges || r.counters.events < before.events:
			hub.Wake()
		case r.counters.events > before.events:
			hub.Hear(r.counters.events - before.events)
		}
		if !hub.IsAwaited() {
			continue
		}
		if r.hasStaged {
			m.wakeMover(r.stream)
		}
		if r.hasStaged || r.counters != before {
			changed = append(changed, r.stream)
		}
	}
	return changed, err
}

func (m *mysqlStore) wakeMover(name string) {
	s := m.cachedStream(name)
	if s == nil {
		m.watcher.wakeStream(name) // the consumers' next call caches the stream and moves its events
		return
	}
	s.mover.Hint()
}
