// Package playground implements the interactive page behind `rheo demo --web`. Earthquakes arrive in a stream,
// consumers send a warning for each, and visitors break things.
//
// The store, the consumers and their leases are real, and the page shows the store's actual state. Two things are
// simulated: sending a warning is just a delay, and a consumer crashes by losing its connection to the store.
package playground

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/store/filestore"
)

// DefaultAddress is reachable only from this machine.
const DefaultAddress = "127.0.0.1:7437"

// Run prints the URL of the page, and serves it until ctx is cancelled. The store is in a temporary directory,
// which Run removes.
func Run(ctx context.Context, address string, stdout io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "rheo-playground-")
	if err != nil {
		return err
	}
	files := filestore.New(dir, nil)
	defer func() { err = errors.Join(err, files.Close(), os.RemoveAll(dir)) }()
	w, err := newWorld(ctx, files)
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("cannot serve the page: %w; choose another address, for example with --listen 127.0.0.1:0", err)
	}
	pages := dashboard.New(w.client, &dashboard.Options{
		Name: "demo", User: func(*http.Request) string { return "a visitor" }, Command: "rheo --store file:" + dir, Logger: silentLogger,
	})
	defer pages.Close()
	fmt.Fprintf(stdout, "Open http://%s/ and break something. Ctrl-C ends the demo.\n", listener.Addr())

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	server := &http.Server{Handler: newHandler(w, pages), ReadHeaderTimeout: 10 * time.Second}
	var serving sync.WaitGroup
	var serveErr error
	serving.Go(func() {
		defer stop()
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			serveErr = err
		}
	})
	err = errors.Join(w.run(ctx), server.Close())
	serving.Wait()
	return errors.Join(err, serveErr)
}
