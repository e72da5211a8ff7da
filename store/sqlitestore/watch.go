package sqlitestore

import (
	"context"
	"database/sql"
	"math"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/timing"
)

// SQLite can't notify other processes, but PRAGMA data_version changes whenever another connection commits, and costs
// almost nothing. The store polls it, by default every 10 ms, and reads which streams have new events only after it
// changes. Polling slows down the longer the streams are quiet.

// watcher notifies this process's consumers when there may be something to fetch. The store reports its own changes
// directly. To find those of other processes, the watcher polls on a connection that it holds while there are
// consumers.
type watcher struct {
	db       *sql.DB
	texts    statements
	life     *storeparts.Lifetime
	interval time.Duration
	failures *storeparts.FailureLog
	active   chan struct{} // signals that the backoff should end

	mu          sync.Mutex
	streams     map[string]*watchedStream
	added       bool               // a stream was added since the last poll
	stopPolling context.CancelFunc // nil unless the polling goroutine is running
}

// watchedStream is a stream with consumers. The database has a change counter per stream, which grows whenever events
// are appended or become available again.
type watchedStream struct {
	hub        storeparts.Hub
	watchers   int
	ownChanges int64 // this process's contribution to the counter
	others     int64 // the counter minus ownChanges, as of the last poll
}

// notRead is the initial value of watchedStream.others. It makes the first poll always notify, because events may have
// arrived before it.
const notRead = -1

func (w *watcher) watchStream(name string) (notifications <-chan struct{}, stop func()) {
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
	notifications, unwatch := s.hub.Watch()
	return notifications, sync.OnceFunc(func() {
		unwatch()
		w.removeWatcher(name, s)
	})
}

// startPolling does nothing if the pool has only one connection, which the store's other calls need. The caller holds
// mu.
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

// wakeConsumers wakes a stream's consumers after this process has raised its change counter by n.
func (w *watcher) wakeConsumers(name string, n int64) {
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

func (w *watcher) pollDatabase(ctx context.Context) {
	const delayAfterFailure = time.Second
	handlers := dbpool.LimiterOf(w.db)
	for ctx.Err() == nil {
		delay := w.interval
		if !handlers.IsExhausted() && w.failures.Note(ctx, w.borrowAndPoll(ctx, handlers)) != nil {
			delay = delayAfterFailure
		}
		_ = timing.Sleep(ctx, delay) // the loop condition checks ctx
	}
}

func (w *watcher) borrowAndPoll(ctx context.Context, handlers *dbpool.Limiter) error {
	conn, err := w.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	s := &session{queryer: conn, texts: w.texts, prepares: true, lockTimeout: math.MaxInt64}
	defer s.close()
	return w.pollOnConn(ctx, s, handlers)
}

// pollOnConn polls on one connection. It returns nil once handlers hold all of the pool's other connections, because
// the last one is needed to renew their leases.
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

// awaitPoll sleeps for the interval, or longer if the streams have been quiet. The extra wait is a small fraction of
// the quiet time, so it barely delays a steady trickle of events.
func (w *watcher) awaitPoll(ctx context.Context, quietFor time.Duration) error {
	const maxIntervals, fraction = 25, 32
	if extra := min(quietFor/fraction, maxIntervals*w.interval) - w.interval; extra > 0 {
		select {
		case <-time.After(extra):
		case <-w.active:
			w.endBackoff() // pass the signal on to pollOnConn
		case <-ctx.Done():
		}
	}
	return timing.Sleep(ctx, w.interval)
}

func (w *watcher) endBackoff() {
	select {
	case w.active <- struct{}{}:
	default:
	}
}

func (w *watcher) takeAdded() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	added := w.added
	w.added = false
	return added
}

// readChanges notifies the consumers of the streams that other processes have changed.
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

// noteOthers wakes the stream's consumers if other processes' share of its change counter has changed.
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
