package sqlitestore

import (
	"context"
	"database/sql"
	"math"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/store/storekit"
)

// SQLite cannot notify other processes. But PRAGMA data_version changes with each commit of another connection, and
// costs almost nothing. So the store asks for it every 10 ms, and only after a change reads which streams have new
// events. The longer the streams have been quiet, the less often it asks.

// watcher sends hints to consumers of this process when there may be something to fetch. The store reports the changes of this
// process to it. To find the changes of other processes, it looks at the database at short intervals, on a connection that it
// keeps while there are consumers.
type watcher struct {
	db       *sql.DB
	texts    statements
	life     *storekit.Lifetime
	interval time.Duration
	failures *storekit.FailureLog
	active   chan struct{} // receives a value when the backoff should end

	mu          sync.Mutex
	streams     map[string]*watchedStream
	added       bool               // a stream was added since the last look at the database
	stopPolling context.CancelFunc // nil if no goroutine looks at the database
}

// watchedStream is a stream with consumers. The database has a change counter for each stream, which grows with each event that
// is added or becomes available again.
type watchedStream struct {
	hub        storekit.Hub
	watchers   int
	ownChanges int64 // by how much this process has increased the counter
	others     int64 // the counter without ownChanges, at the last look
}

// notRead is the value of watchedStream.others before the first look. So the first look always sends a hint, because events may
// have come before it.
const notRead = -1

func (w *watcher) watchStream(name string) (hints <-chan struct{}, stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.streams[name]
	if s == nil {
		if w.streams == nil {
			w.streams = make(map[string]*watchedStream)
		}
		s = &watchedStream{others: notRead}
		w.streams[name] = s
		w.added = true
		w.endBackoff()
	}
	s.watchers++
	w.startPolling()
	hints, unwatch := s.hub.Watch()
	return hints, sync.OnceFunc(func() {
		unwatch()
		w.removeWatcher(name, s)
	})
}

// startPolling does nothing if the pool has only one connection, because the calls of the store need that. The caller holds the
// lock.
func (w *watcher) startPolling() {
	if w.stopPolling != nil || w.interval < 0 || w.db.Stats().MaxOpenConnections == 1 {
		return
	}
	ctx, cancel := context.WithCancel(w.life.Context())
	w.stopPolling = cancel
	w.life.Go(func() { w.pollDatabase(ctx) })
}

func (w *watcher) removeWatcher(name string, s *watchedStream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.watchers--
	if s.watchers == 0 {
		delete(w.streams, name)
	}
	if len(w.streams) == 0 && w.stopPolling != nil {
		w.stopPolling()
		w.stopPolling = nil
	}
}

// sendHints wakes the watchers of a stream after a change of this process that has increased the change counter of the stream by
// n.
func (w *watcher) sendHints(name string, n int64) {
	if n == 0 {
		return
	}
	w.mu.Lock()
	s := w.streams[name]
	if s != nil {
		s.ownChanges += n
	}
	w.mu.Unlock()
	if s != nil {
		s.hub.Wake()
	}
}

// pollDatabase looks at the database until ctx ends.
func (w *watcher) pollDatabase(ctx context.Context) {
	const delayAfterFailure = time.Second
	handlers := dbpool.LimiterOf(w.db)
	for ctx.Err() == nil {
		delay := w.interval
		if !handlers.IsExhausted() && w.failures.Note(ctx, w.borrowAndPoll(ctx, handlers)) != nil {
			delay = delayAfterFailure
		}
		_ = sleep(ctx, delay) // the loop looks at ctx
	}
}

func (w *watcher) borrowAndPoll(ctx context.Context, handlers *dbpool.Limiter) error {
	conn, err := w.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // it returns to the pool in any case
	s := &session{queryer: conn, texts: w.texts, prepares: true, lockTimeout: math.MaxInt64}
	defer s.close()
	return w.pollOnConn(ctx, s, handlers)
}

// pollOnConn asks for PRAGMA data_version, which changes with each commit of another connection, and reads the change counters only after
// that. It returns nil when handlers have all other connections of the pool, because their leases need the last one.
func (w *watcher) pollOnConn(ctx context.Context, s *session, handlers *dbpool.Limiter) error {
	known := int64(-1)
	activeAt := time.Now()
	for !handlers.IsExhausted() {
		var version int64
		if _, err := s.queryRow(ctx, "data-version", []any{&version}); err != nil {
			return err
		}
		if w.takeAdded() || version != known {
			if err := w.readChanges(ctx, s); err != nil {
				return err
			}
			known = version
		}
		w.failures.NoteSuccess(ctx)
		select {
		case <-w.active:
			activeAt = time.Now()
		default:
		}
		if err := w.awaitPoll(ctx, time.Since(activeAt)); err != nil {
			return err
		}
	}
	return nil
}

// awaitPoll waits for the interval, and longer if the streams have been quiet. The extra wait is a small fraction of
// the quiet time, so a steady trickle of events does not notice it.
func (w *watcher) awaitPoll(ctx context.Context, quietFor time.Duration) error {
	const maxIntervals, fraction = 25, 32
	if extra := min(quietFor/fraction, maxIntervals*w.interval) - w.interval; extra > 0 {
		select {
		case <-time.After(extra):
		case <-w.active:
			w.endBackoff() // passes the signal on to pollOnConn
		case <-ctx.Done():
		}
	}
	return sleep(ctx, w.interval)
}

// endBackoff makes the watcher poll at its full rate again.
func (w *watcher) endBackoff() {
	select {
	case w.active <- struct{}{}:
	default:
	}
}

// takeAdded returns the field added and resets it.
func (w *watcher) takeAdded() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	added := w.added
	w.added = false
	return added
}

// readChanges sends hints for the streams that other processes have changed.
func (w *watcher) readChanges(ctx context.Context, s *session) error {
	w.mu.Lock()
	names := make([]string, 0, len(w.streams))
	ownChanges := make([]int64, 0, len(w.streams))
	for name, stream := range w.streams {
		names = append(names, name)
		ownChanges = append(ownChanges, stream.ownChanges)
	}
	w.mu.Unlock()
	var i, changes int64
	return s.queryRows(ctx, "count-changes", []any{&i, &changes}, func() error {
		w.noteOthers(names[i], changes-ownChanges[i])
		return nil
	}, string(rheo.JSON(names)))
}

// noteOthers sends a hint if the part of the change counter that belongs to other processes has changed.
func (w *watcher) noteOthers(name string, others int64) {
	w.mu.Lock()
	s := w.streams[name]
	changed := s != nil && s.others != others
	if changed {
		s.others = others
	}
	w.mu.Unlock()
	if changed {
		w.endBackoff()
		s.hub.Wake()
	}
}
