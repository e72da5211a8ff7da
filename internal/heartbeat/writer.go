package heartbeat

import (
	"cmp"
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/store"
)

// Writer saves the record of one client. It is safe for concurrent use.
type Writer struct {
	// These fields are optional, and must be set before the first save. ReportActivity returns a report for each busy
	// group, and ListFilters returns the program's filter, as JSON, for each running group that has one. FindRefusals
	// returns the refusals of a group that has stopped, which may be newer than those of the last save.
	Build          string
	ReportActivity func() map[store.GroupName]*activity.Report
	ListFilters    func() map[store.GroupName]string
	FindRefusals   func(store.GroupName) Refusals

	startedAt   time.Time
	keeper      store.HeartbeatKeeper
	id          int64
	name        string
	listRunning func() map[store.GroupName]Work
	peers       peerCache

	lock    chan struct{} // a cancellable mutex that guards the fields below
	running map[store.GroupName]Work
	isSaved bool // whether the stored record reflects running
	stopped map[store.GroupName]stoppedWork
}

type stoppedWork struct {
	at   time.Time
	work Work // only the fields that outlast a stop
}

// NewWriter returns a writer for the process with this name.
func NewWriter(keeper store.HeartbeatKeeper, name string, listRunning func() map[store.GroupName]Work) *Writer {
	return &Writer{
		keeper: keeper, id: 1 + rand.Int64N(math.MaxInt64), name: name, listRunning: listRunning, startedAt: time.Now(),
		lock: make(chan struct{}, 1), isSaved: true, stopped: make(map[store.GroupName]stoppedWork),
	}
}

// Save saves the record.
func (w *Writer) Save(ctx context.Context) error {
	return w.withLock(ctx, func() error { return w.save(ctx, w.listRunning()) })
}

// SaveChanges saves the record only if the running groups have changed since the last successful save. This lets
// consumers that stop together share one save.
func (w *Writer) SaveChanges(ctx context.Context) error {
	return w.withLock(ctx, func() error {
		running := w.listRunning()
		if w.isSaved && maps.Equal(running, w.running) {
			return nil
		}
		return w.save(ctx, running)
	})
}

func (w *Writer) withLock(ctx context.Context, call func() error) error {
	select {
	case w.lock <- struct{}{}:
		defer func() { <-w.lock }()
		return call()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *Writer) save(ctx context.Context, running map[store.GroupName]Work) error {
	now := time.Now()
	for g, work := range w.running {
		w.stopped[g] = stoppedWork{at: now, work: Work{HasFilter: work.HasFilter, Partitions: work.Partitions}}
	}
	maps.DeleteFunc(w.stopped, func(g store.GroupName, stopped stoppedWork) bool {
		_, isRunning := running[g]
		return isRunning || now.Sub(stopped.at) >= store.HeartbeatRetention
	})
	w.running = running
	err := w.keeper.SaveHeartbeat(ctx, w.id, w.newRecord(now).encode())
	w.isSaved = err == nil
	return err
}

// newRecord lists the running groups first, followed by the stopped groups from the most recently stopped. The order
// decides which groups encode drops if the record is too long.
func (w *Writer) newRecord(now time.Time) *record {
	digests := make(map[usage][]string)
	for g, work := range w.running {
		u := usage{Work: work}
		digests[u] = append(digests[u], digestOf(g))
	}
	for g, stopped := range w.stopped {
		u := usage{Work: stopped.work, IsStopped: true, StoppedAgo: int64(now.Sub(stopped.at) / time.Second)}
		if w.FindRefusals != nil {
			u.Refusals = w.FindRefusals(g)
		}
		digests[u] = append(digests[u], digestOf(g))
	}
	r := &record{ID: w.id, Name: w.name, Version: readVersion(), Build: w.Build, Uptime: now.Sub(w.startedAt).Milliseconds()}
	for u, list := range digests {
		slices.Sort(list)
		r.Entries = append(r.Entries, entry{usage: u, Digests: strings.Join(list, "")})
	}
	rank := func(e entry) int64 {
		if e.IsStopped {
			return e.StoppedAgo
		}
		return -1
	}
	slices.SortFunc(r.Entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Concurrency, b.Concurrency))
	})
	if w.ReportActivity != nil {
		r.addActivity(w.ReportActivity(), now)
	}
	if w.ListFilters != nil {
		r.addFilters(w.ListFilters())
	}
	return r
}
