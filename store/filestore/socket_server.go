package filestore

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// The process that has opened a directory also serves calls from tools such as the rheo command; join.go explains why.
// This file accepts their connections, and answers one request on each.

// closeGrace returns how long Close waits for other processes' calls. A service has to shut down quickly, whereas a
// tool can afford to wait.
func (f *fileStore) closeGrace() time.Duration {
	if f.isTool {
		return 30 * time.Second
	}
	return 2 * time.Second
}

// serveSocket starts serving other processes, until the store is closed. If the socket cannot be created, the store
// works without it, and writes the reason to the lock file so that other processes can include it in their errors.
func (f *fileStore) serveSocket(d *directory) {
	if hasFakeTime() {
		return
	}
	ctx := f.serving.Context()
	removeSocket := func() { _ = os.Remove(filepath.Join(d.path, socketFile)) }
	removeSocket() // we hold the lock, so an existing socket was left by a dead process
	l, err := listenOnSocket(ctx, d.path)
	chownRootFiles(d.path)
	if err != nil {
		_ = d.lock.writeOwner(fmt.Sprintf(", which cannot create %s (%v)", socketFile, err))
		return
	}
	f.serving.Go(func() {
		defer removeSocket()
		defer closeOnDone(ctx, l)()
		for ctx.Err() == nil {
			conn, err := l.acceptConnection()
			if err != nil { // for example, too many open files
				waitToRetry(ctx)
				continue
			}
			f.serving.Go(func() { f.serveCall(ctx, conn) })
		}
	})
}

// hasFakeTime reports whether the caller is in a testing/synctest bubble, where times have no monotonic reading. We
// must not listen in a bubble, because its clock cannot advance while one of its goroutines is blocked on a socket.
func hasFakeTime() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // Equal ignores the monotonic reading
}

// serveCall answers one request and closes the connection. It ignores connection errors, since the caller sees them
// too.
func (f *fileStore) serveCall(serving context.Context, conn connection) {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(context.WithoutCancel(serving))
	defer cancel()
	defer closeOnDone(ctx, conn)()
	defer context.AfterFunc(serving, func() { _ = conn.SetDeadline(time.Now().Add(f.closeGrace())) })()

	_ = json.NewEncoder(conn).Encode(greeting{Version: protocolVersion, IsTool: f.isTool})
	r, err := readRequest(conn)
	reading.Go(func() {
		_, _ = io.Copy(io.Discard, conn) // returns when the caller hangs up or closeGrace elapses
		_ = conn.Close()                 // close first, so that our cancellation is never sent as the reply
		cancel()
	})
	var out reply
	switch {
	case err != nil:
		err = unknownRequestError(err)
	case r.Method == "Notify":
		defer context.AfterFunc(serving, cancel)()
		f.sendNotifications(ctx, conn, r.Stream)
		return
	default:
		out, err = f.callMethod(ctx, r)
	}
	out.Error = encodeError(err)
	if writeMessage(conn, &out) == nil {
		reading.Wait() // let the caller close first, as it may still be writing the request's newline
	}
}

// sendNotifications writes one byte per notification. It sends the first byte immediately, because the caller may have
// missed notifications while connecting.
func (f *fileStore) sendNotifications(ctx context.Context, w io.Writer, stream string) {
	wakeups, stop := f.Notify(stream)
	defer stop()
	for {
		if _, err := io.WriteString(w, "\n"); err != nil {
			return
		}
		select {
		case <-wakeups:
		case <-ctx.Done():
			return
		}
	}
}

func unknownRequestError(cause error) error {
	return fmt.Errorf("%w: the process that uses the directory does not understand the request; use the same release of Rheo in both: %w",
		rheo.ErrUnsupported, cause)
}
