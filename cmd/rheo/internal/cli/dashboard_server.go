package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"
)

// shutdownTimeout is well below the ten seconds after which Docker kills a container that it has asked to stop.
const shutdownTimeout = 5 * time.Second

// addHealthCheck answers /healthz for any host and without a password. It doesn't query the store, because restarting
// the dashboard wouldn't end a database outage, and the pages should stay up to report one.
func addHealthCheck(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		fmt.Fprintln(w, "ok")
	})
}

// serveUntilCancelled serves HTTP, and shuts down gracefully when ctx is cancelled. endUpdates must end the responses
// that would otherwise never finish.
func (a *app) serveUntilCancelled(ctx context.Context, listener net.Listener, handler http.Handler, endUpdates func()) error {
	unused := unusedConnections{open: make(map[net.Conn]bool)}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 15 * time.Minute, ConnState: unused.track}
	server.RegisterOnShutdown(endUpdates)
	stopped := make(chan error, 1)
	defer context.AfterFunc(ctx, func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		stopped <- server.Shutdown(ctx)
	})()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	unused.closeAll()
	err := <-stopped
	if errors.Is(err, context.DeadlineExceeded) {
		a.printNote("Cancelled the requests that were still running after %s.", shutdownTimeout)
		return server.Close()
	}
	return err
}

// unusedConnections tracks the connections on which no request has arrived yet. Browsers and load balancers open such
// connections in advance, and [http.Server.Shutdown] would wait several seconds for them.
type unusedConnections struct {
	mu   sync.Mutex
	open map[net.Conn]bool
}

func (u *unusedConnections) track(conn net.Conn, state http.ConnState) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if state == http.StateNew {
		u.open[conn] = true
	} else {
		delete(u.open, conn)
	}
}

func (u *unusedConnections) closeAll() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for conn := range u.open {
		_ = conn.Close() // nothing has been written that could be lost
	}
}
