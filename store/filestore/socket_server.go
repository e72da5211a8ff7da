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

// The process that has opened a directory also makes calls for tools such as the command rheo; join.go explains why.
// This file accepts their connections, and answers one request on each.

// closeGrace returns how long Close waits for the calls of other processes. A service must stop quickly, and a tool need not.
func (f *fileStore) closeGrace() time.Duration {
	if f.isTool {
		return 30 * time.Second
	}
	return 2 * time.Second
}

// serveSocket answers other processes until the store is closed. The store also works without a socket. Then the reason is noted in
// the lock file, so that other processes have it in their error.
func (f *fileStore) serveSocket(d *directory) {
	if hasFakeTime() {
		return
	}
	ctx := f.serving.Context()
	removeSocket := func() { _ = os.Remove(filepath.Join(d.path, socketFile)) }
	removeSocket() // we have the lock, so it is from a process that has ended
	l, err := listenOnSocket(ctx, d.path)
	returnFiles(d.path)
	if err != nil {
		_ = d.lock.writeOwner(fmt.Sprintf(", which cannot create %s (%v)", socketFile, err))
		return
	}
	f.serving.Go(func() {
		defer removeSocket()
		defer closeOnDone(ctx, l)()
		for ctx.Err() == nil {
			conn, err := l.acceptConnection()
			if err != nil { // for example, too many files are open
				waitToRetry(ctx)
				continue
			}
			f.serving.Go(func() { f.serveCall(ctx, conn) })
		}
	})
}

// hasFakeTime reports whether the caller is in a bubble of testing/synctest, where times have no monotonic reading. The clock of
// a bubble would stand still while one of its goroutines waits for a socket.
func hasFakeTime() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // Equal ignores the monotonic reading
}

// serveCall answers one request, and closes the connection. It ignores errors of the connection, because the caller gets them, too.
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
		_, _ = io.Copy(io.Discard, conn) // until the caller has gone, or closeGrace is over
		_ = conn.Close()                 // the caller must not get the error of our context
		cancel()
	})
	var out reply
	switch {
	case err != nil:
		err = unknownRequestError(err)
	case r.Method == "Notify":
		defer context.AfterFunc(serving, cancel)()
		f.sendHints(ctx, conn, r.Stream)
		return
	default:
		out, err = f.callMethod(ctx, r)
	}
	out.Error = encodeError(err)
	if writeMessage(conn, &out) == nil {
		reading.Wait() // the caller closes first, so that it can write the end of its line
	}
}

// sendHints sends a byte for each hint. It sends the first at once, because the caller may have missed hints while it connected.
func (f *fileStore) sendHints(ctx context.Context, w io.Writer, stream string) {
	hints, stop := f.Notify(stream)
	defer stop()
	for {
		if _, err := io.WriteString(w, "\n"); err != nil {
			return
		}
		select {
		case <-hints:
		case <-ctx.Done():
			return
		}
	}
}

func unknownRequestError(cause error) error {
	return fmt.Errorf("%w: the process that uses the directory does not understand the request; use the same release of Rheo in both: %w",
		rheo.ErrUnsupported, cause)
}
