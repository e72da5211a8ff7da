package filestore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Only one process can open a directory, but people want to inspect it while their service is running. A tool therefore
// forwards its calls to the service:
//
//	rheo groups ── rheo.sock ──▶ your service ──▶ rheo.db
//
// This file is the tool's side, which finds the directory's owner and forwards each call. socket_server.go is the
// owner's side.

// Join returns a store for a tool that runs alongside your service, such as the rheo command. If another process is
// using dir, calls are forwarded to it through a socket in the directory. Otherwise the store opens dir itself, as
// [New] does. The tool must run on the same machine, as the same user or as root.
//
// If your service stops, the tool leaves the directory free so that the service can restart, and calls return
// [rheo.ErrUnavailable] in the meantime. A write that gets no reply returns [rheo.ErrAmbiguous]. If the process
// that exits is another tool, the store takes over the directory and continues.
//
// [Options].OpenTimeout is how long to wait for a process that is starting or stopping, and defaults to 1s. The
// other options apply only if this store opens the directory.
func Join(dir string, options *Options) *Store {
	local := newFileStore(dir, options)
	j := &joinedStore{local: local, timeout: cmp.Or(local.openTimeout, time.Second)}
	// The local store must not wait for the lock, because findOwner polls both the lock and the socket.
	local.isTool = true
	local.openTimeout = 0
	return &Store{j}
}

type joinedStore struct {
	local      *fileStore // open only if this process is the owner
	timeout    time.Duration
	hasService atomic.Bool // a service has owned the directory, so leave it free for a restart
	life       storeparts.Lifetime
	releasedAt atomic.Int64 // when releasePages last ran, in Unix nanoseconds
}

// Capabilities implements [rheo.Store].
func (j *joinedStore) Capabilities() store.Capabilities {
	capabilities := j.local.Capabilities()
	capabilities.RecordsChanges = false // the owner's reply does not say which settings changed
	return capabilities
}

// Close implements [Store.Close].
func (j *joinedStore) Close() error {
	j.life.Close()
	return j.local.Close()
}

// sendChange sends a request that may change settings, along with who is making the change.
func (j *joinedStore) sendChange(ctx context.Context, r *request) error {
	r.Author = settings.FindAuthor(ctx)
	r.Role = storeparts.FindRole(ctx)
	r.Progress = storeparts.FindProgress(ctx)
	_, err := j.callOwner(ctx, r)
	return err
}

func (j *joinedStore) callOwner(ctx context.Context, r *request) (reply, error) {
	conn, err := j.findOwner(ctx)
	if err != nil {
		return reply{}, err
	}
	if conn == nil {
		defer j.releasePages(ctx)
		return j.local.callMethod(ctx, r)
	}
	defer closeOnDone(ctx, conn)()
	var out reply
	// Copy the events, because writeMessage clears their payloads.
	r.Events = slices.Clone(r.Events)
	r.Scheduled = slices.Clone(r.Scheduled)
	err = writeMessage(conn, r)
	if err == nil {
		err = readMessage(json.NewDecoder(conn), &out)
	}
	var unencodable *json.MarshalerError
	switch {
	case err == nil:
		return out, decodeError(out.Error)
	case errors.As(err, &unencodable): // for example, a time after the year 9999
		return reply{}, fmt.Errorf("%w: cannot send the request: %w", rheo.ErrInvalid, err)
	case r.isReadOnly():
		return reply{}, cmp.Or(ctx.Err(), j.noAnswerError(rheo.ErrUnavailable, err))
	}
	return reply{}, j.noAnswerError(rheo.ErrAmbiguous, cmp.Or(ctx.Err(), err))
}

// releasePages keeps a tool's resident memory small while it works through a large database, by dropping the mapped
// pages from the process. The pages stay in the operating system's cache.
func (j *joinedStore) releasePages(ctx context.Context) {
	const (
		interval = 50 * time.Millisecond
		large    = 32 << 20
	)
	now := time.Now().UnixNano()
	before := j.releasedAt.Load()
	if now-before < int64(interval) || !j.releasedAt.CompareAndSwap(before, now) {
		return
	}
	d, err := j.local.beginCall(ctx)
	if err != nil {
		return
	}
	defer j.local.endCall()
	_ = d.db.view(func(tx *bbolt.Tx) error { // bbolt cannot remap the file during a transaction
		if tx.Size() > large {
			unmapPages(tx.DB().Info().Data, tx.Size())
		}
		return nil
	})
}

// findOwner returns a connection to the owner of the directory, or nil if this process is the owner.
func (j *joinedStore) findOwner(ctx context.Context) (connection, error) {
	for deadline := time.Now().Add(j.timeout); ; waitToRetry(ctx) {
		if err := j.life.Begin(ctx); err != nil {
			return nil, err
		}
		var inUse error
		if !j.hasService.Load() {
			inUse = j.local.ensureOpen(ctx)
			if !errors.Is(inUse, errInUse) {
				return nil, inUse
			}
		}
		conn, err := j.dialOwner(ctx)
		if err == nil || errors.Is(err, rheo.ErrUnsupported) {
			return conn, err
		}
		if ctx.Err() == nil && time.Now().After(deadline) {
			if inUse != nil {
				return nil, fmt.Errorf("%w (no answer on %s: %w)", inUse, socketFile, err)
			}
			return nil, j.noAnswerError(rheo.ErrUnavailable, err)
		}
	}
}

func (j *joinedStore) dialOwner(ctx context.Context) (connection, error) {
	dir, err := filepath.Abs(j.local.path)
	if err != nil {
		return nil, err
	}
	conn, err := dialSocket(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var g greeting
	err = json.NewDecoder(conn).Decode(&g)
	if err == nil && g.Version != protocolVersion {
		err = unknownRequestError(fmt.Errorf("its protocol has version %d, not %d", g.Version, protocolVersion))
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	if !g.IsTool {
		j.hasService.Store(true)
	}
	return conn, nil
}

func (j *joinedStore) noAnswerError(kind, cause error) error {
	return fmt.Errorf("%w: no answer from the process that uses %s; check that it is still running: %w", kind, j.local.path, cause)
}

// Notify implements [store.Notifier].
func (j *joinedStore) Notify(stream string) (wakeups <-chan struct{}, stop func()) {
	wakeups, unwatch := j.local.Notify(stream)
	ctx, cancel := context.WithCancel(j.life.Context())
	j.life.Go(func() {
		failures := storeparts.NewListenerLog(nil)
		failures.Reconnect(ctx, func(ctx context.Context) error { return j.relayNotifications(ctx, stream, failures) })
	})
	return wakeups, func() {
		cancel()
		unwatch()
	}
}

// relayNotifications relays the owner's notifications to this process's watchers, until ctx is cancelled or the
// connection is lost.
func (j *joinedStore) relayNotifications(ctx context.Context, stream string, failures *storeparts.FailureLog) error {
	conn, err := j.findOwner(ctx)
	if err != nil {
		return err
	}
	if conn == nil { // we are the owner, so the local store wakes the watchers
		<-ctx.Done()
		return nil
	}
	defer closeOnDone(ctx, conn)()
	err = writeMessage(conn, &request{Method: "Notify", Stream: stream})
	for buffer := make([]byte, 512); err == nil; {
		failures.NoteSuccess(ctx)
		_, err = conn.Read(buffer)
		j.local.watchers.Stream(stream).Wake()
	}
	return err
}
