// Package demo is a guided tour of Rheo that uses real events. It is run by `rheo demo` and by cmd/rheo/tour. It
// imports no database drivers or large libraries, so that it compiles quickly on a new machine.
package demo

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

// Options configures the tour.
type Options struct {
	Stdout, Stderr io.Writer
	Terminal       bool // Stdout is a terminal. Titles are bold, unless NO_COLOR is set.
	// Consume lists the arguments that make your program print the events of the alarms group as JSON Lines. The
	// tour starts a second copy of your program with these arguments and the store's URL in RHEO_STORE, and later
	// kills it.
	Consume []string
	// Store is the store to use. Its data is kept after the tour ends. Default: a temporary directory.
	Store *Store
	// OpenSQLite creates a SQLite store in a new file, and returns a client, its database, and a function that closes
	// both. If it is nil, the chapter on transactions shows its code without running it.
	OpenSQLite func(ctx context.Context, file string) (client *rheo.Client, db *sql.DB, closeStore func() error, err error)
}

// Store describes how to connect to a store.
type Store struct {
	URL      string // in the format of RHEO_STORE
	ShownURL string // without passwords, and quoted for a shell
	Code     string // the Go code that creates the store
	// Open returns a client for the store, and a function that closes the store. If the store does not exist, Open
	// creates it.
	Open func(ctx context.Context) (client *rheo.Client, closeStore func() error, err error)
}

// Run shows the tour. It takes a few seconds.
func Run(ctx context.Context, o Options) (err error) {
	t := &tour{Options: o, began: time.Now(), bold: o.Terminal && os.Getenv("NO_COLOR") == ""}
	if t.Store == nil {
		dir, failed := os.MkdirTemp("", "rheo-demo-")
		if failed != nil {
			return failed
		}
		t.Store = newDirectoryStore(dir, o.Stderr)
		t.temporary = true
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	if err := t.connect(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.disconnect()) }()
	for _, chapter := range []func(ctx context.Context) error{
		t.createStore, t.fillStream, t.readTwice, t.compareOrderings, t.showTransaction, t.killConsumer, t.takeOver,
		t.failEvent, t.redriveEvent, t.searchStream, t.replayEvents, t.sayGoodbye,
	} {
		if err := chapter(ctx); err != nil {
			return err
		}
	}
	return nil
}

func newDirectoryStore(dir string, stderr io.Writer) *Store {
	url := directoryScheme + dir
	// Hide the warning about the tour's deliberate dead letter.
	logger := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	return &Store{
		URL: url, ShownURL: url, Code: "filestore.New(dir, nil)",
		Open: func(context.Context) (*rheo.Client, func() error, error) {
			s := filestore.New(dir, nil)
			return rheo.New(s, &rheo.Options{Logger: logger}), s.Close, nil
		},
	}
}

const directoryScheme = "file:"

type tour struct {
	Options
	temporary bool // the store is in a temporary directory
	began     time.Time
	bold      bool
	chapters  int

	client          *rheo.Client
	closeStore      func() error // nil while another process uses the store
	quakes          *rheo.Stream
	archive, alarms *rheo.Group
	printed         map[string]bool // the IDs that the killed consumer printed
}

func (t *tour) connect(ctx context.Context) error {
	client, closeStore, err := t.Store.Open(ctx)
	if err != nil {
		return err
	}
	t.client = client
	t.closeStore = closeStore
	t.quakes = client.Stream(streamName)
	t.archive = t.quakes.Group("archive")
	t.alarms = t.quakes.Group(alarmsName)
	return nil
}

const (
	streamName  = "quakes"
	alarmsName  = "alarms"
	noticesName = "notices"
)

func (t *tour) disconnect() error {
	if t.closeStore == nil {
		return nil
	}
	err := t.closeStore()
	t.closeStore = nil
	return err
}

// consumeAll runs the handler until the group has finished all events, and returns how long it took.
func (t *tour) consumeAll(ctx context.Context, group *rheo.Group, handler rheo.Handler) (time.Duration, error) {
	began := time.Now()
	err := runUntilFinished(ctx, group, handler, nil)
	return time.Since(began), err
}

func runUntilFinished(ctx context.Context, group *rheo.Group, handler rheo.Handler, options *rheo.ConsumerOptions) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	var watcher sync.WaitGroup
	watcher.Go(func() {
		waitUntilFinished(running, group)
		stop()
	})
	err := rheo.NewConsumer(group, handler, options).Run(running)
	stop()
	watcher.Wait()
	if err == nil {
		err = ctx.Err()
	}
	return err
}

func waitUntilFinished(ctx context.Context, group *rheo.Group) {
	const interval = 25 * time.Millisecond
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		info, err := group.Info(ctx) // the consumer itself reports errors
		if err == nil && info.Unfinished == 0 {
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (t *tour) countUnfinished(ctx context.Context, groups ...*rheo.Group) ([]int64, error) {
	var all []int64
	for _, group := range groups {
		info, err := group.Info(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, info.Unfinished)
	}
	return all, nil
}
