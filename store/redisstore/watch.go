package redisstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Consumers should learn of another process's events immediately, rather than at their next poll. The store therefore
// keeps a blocking XREAD open on the partitions that consumers are waiting for, and wakes the consumers when it
// returns. This file tracks which streams to listen to, and restarts the reads (blocking_read.go) when that set
// changes.
//
// Notifications are only an optimization. If the connection is lost, consumers still poll and miss nothing, and a
// spurious notification costs one fetch. One goroutine manages the reads for the whole store, and Close waits for it.

// listener tracks the streams that this process's consumers are waiting on.
type listener struct {
	mu        sync.Mutex
	streams   map[string]*watchedStream
	isStarted bool          // set by the first watcher, which starts the goroutine and initializes the fields
	restarts  chan struct{} // makes listenOnce return and run again, with new connections and streams

	failures    *storeparts.FailureLog
	isListening atomic.Bool
	metReplica  atomic.Bool // a connection has reached a replica since the listener last found the master
}

type watchedStream struct {
	watchers int
	leftAt   time.Time // when a watcher last left
}

// unwatchedGrace is how long we keep listening to a stream after its last watcher has left, since consumers often come
// back soon.
const unwatchedGrace = time.Minute

// Notify implements [store.Notifier].
func (rs *redisStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	hints, unwatch := rs.hubs.Stream(stream).Watch()
	return hints, rs.listenTo(stream, unwatch)
}

// NotifyGroup implements [store.GroupNotifier].
func (rs *redisStore) NotifyGroup(stream, group string) (hints <-chan struct{}, stop func()) {
	hints, unwatch := rs.hubs.Stream(stream).WatchGroup(group, rs.options.PollInterval)
	return hints, rs.listenTo(stream, unwatch)
}

// listenTo makes the listener watch a stream until stop is called. stop also calls unwatch.
func (rs *redisStore) listenTo(stream string, unwatch func()) (stop func()) {
	if rs.options.WithoutBlockingReads || rs.beginCall(rs.life.Context()) != nil {
		return unwatch
	}
	l := &rs.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isStarted {
		l.isStarted = true
		l.restarts = make(chan struct{}, 1)
		l.streams = make(map[string]*watchedStream)
		l.failures = storeparts.NewListenerLog(rs.options.Logger)
		rs.life.Go(func() { l.failures.Reconnect(rs.life.Context(), rs.listenOnce) })
	}
	w := l.streams[stream]
	if w == nil {
		w = new(watchedStream)
		l.streams[stream] = w
		l.restartLocked()
	}
	w.watchers++
	return sync.OnceFunc(func() {
		unwatch()
		l.mu.Lock()
		defer l.mu.Unlock()
		w.watchers--
		w.leftAt = time.Now()
	})
}

// forgetUnwatched drops a stream that has no watchers, without waiting for unwatchedGrace.
func (l *listener) forgetUnwatched(stream string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w, ok := l.streams[stream]; ok && w.watchers == 0 {
		delete(l.streams, stream)
	}
}

// restart makes the listener open new connections.
func (l *listener) restart() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restartLocked()
}

func (l *listener) restartLocked() {
	select {
	case l.restarts <- struct{}{}:
	default:
	}
}

// streamNames returns the streams to listen to, and drops those that have had no watchers for unwatchedGrace.
func (l *listener) streamNames() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var names []string
	for name, w := range l.streams {
		if w.watchers == 0 && time.Since(w.leftAt) > unwatchedGrace {
			delete(l.streams, name)
			continue
		}
		names = append(names, name)
	}
	return names
}

// replyTimeout is how long the listener waits for a reply before it considers the connection dead.
const replyTimeout = 3 * time.Second

// missingStreamDelay is how long the listener waits before rechecking a stream that doesn't exist yet.
const missingStreamDelay = 5 * time.Second

// listenOnce runs the blocking reads until one of them ends or the listener has to restart.
func (rs *redisStore) listenOnce(ctx context.Context) error {
	connecting, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	names := rs.listener.streamNames()
	parts, isAnyMissing, err := rs.findParts(connecting, names)
	if err != nil {
		return err
	}
	var retryMissing <-chan time.Time
	if isAnyMissing {
		retryMissing = time.After(missingStreamDelay)
	}
	last, err := rs.readLast(connecting, parts)
	if err != nil {
		return err
	}
	reads := rs.newBlockingReads(parts, last)
	client := rs.newBlockingClient(len(reads))
	if err := rs.checkMaster(connecting, client); err != nil {
		return errors.Join(err, client.Close())
	}

	ended := make(chan error, len(reads))
	reading, stopReading := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, read := range reads {
		running.Go(func() { ended <- read.run(reading, rs, client) })
	}
	rs.listener.isListening.Store(true)
	defer rs.listener.isListening.Store(false)
	for _, name := range names {
		rs.hubs.Stream(name).Wake() // events may have arrived while we weren't listening
	}

	select {
	case err = <-ended:
	case <-rs.listener.restarts:
	case <-retryMissing:
	case <-ctx.Done():
	}
	stopReading()                          // first, so that the reads don't mistake the Close for a failure
	err = errors.Join(err, client.Close()) // interrupts the remaining reads
	running.Wait()
	return err
}

// checkMaster fails if the listener's new connection leads to a demoted master, where a blocking read could wait
// forever. Once the address leads to a master again, checkMaster closes any connections that the user's client opened
// to the demoted one in the meantime.
func (rs *redisStore) checkMaster(ctx context.Context, blocking redis.UniversalClient) error {
	own, isSingle := rs.client.(*redis.Client)
	if !isSingle {
		return nil
	}
	if err := blocking.HDel(ctx, rs.streamsKey(), "").Err(); err != nil && isReadOnly(err) {
		rs.listener.metReplica.Store(true)
		return err
	}
	if rs.listener.metReplica.Swap(false) {
		const tries = 4
		rs.closeReplicaConnections(own, tries)
	}
	return nil // the reads will run into any other error themselves
}
