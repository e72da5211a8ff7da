package sqlitetest_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// setting is a way to open a database.
type setting struct {
	name    string
	driver  string
	journal string
	sync    string
	timeout int // how long SQLite waits for a lock, in milliseconds
}

// dataSourceName escapes all characters of the path that have a meaning in a URI.
func (s setting) dataSourceName(path string) string {
	pragmas := url.Values{}
	switch s.driver {
	case "sqlite3":
		pragmas.Set("_busy_timeout", strconv.Itoa(s.timeout))
		pragmas.Set("_journal_mode", s.journal)
		pragmas.Set("_synchronous", s.sync)
		pragmas.Set("_txlock", "immediate")
	case "sqlite":
		pragmas.Add("_pragma", fmt.Sprintf("busy_timeout(%d)", s.timeout))
		if s.journal != "" {
			pragmas.Add("_pragma", "journal_mode("+s.journal+")")
			pragmas.Add("_pragma", "synchronous("+s.sync+")")
		}
		pragmas.Set("_txlock", "immediate")
	}
	return "file:" + (&url.URL{Path: path}).EscapedPath() + "?" + pragmas.Encode()
}

var (
	mattnWAL    = setting{"mattn-wal", "sqlite3", "WAL", "NORMAL", 5000}
	mattnDelete = setting{"mattn-delete", "sqlite3", "DELETE", "OFF", 5000}
	moderncWAL  = setting{"modernc-wal", "sqlite", "WAL", "NORMAL", 5000}
	moderncDel  = setting{"modernc-delete", "sqlite", "DELETE", "OFF", 5000}

	// The store does not need the timeout. Only your own transactions do. This setting keeps the default mode DELETE without a pragma. If a
	// pragma finds the file locked, the driver closes the connection; see openPool.
	withoutTimeout = setting{"modernc-without-timeout", "sqlite", "", "", 0}
)

// settings returns all settings. It leaves out the slower modernc.org/sqlite with -race and -short.
func settings() []setting {
	if tier.Race || testing.Short() {
		return []setting{mattnWAL, mattnDelete}
	}
	return []setting{mattnWAL, mattnDelete, moderncWAL, moderncDel}
}

// findSetting is for other processes, which get the name of their setting.
func findSetting(name string) (setting, bool) {
	for _, s := range []setting{mattnWAL, mattnDelete, moderncWAL, moderncDel, withoutTimeout} {
		if s.name == name {
			return s, true
		}
	}
	return setting{}, false
}

// openPool follows the guide: without WAL, the pool keeps its connections. If SQLite closes one just when another one locks the file,
// the process loses that lock, and two processes write at once.
func (s setting) openPool(path string) (*sql.DB, error) {
	db, err := sql.Open(s.driver, s.dataSourceName(path))
	if err == nil && s.journal != "WAL" {
		db.SetMaxIdleConns(1000)
	}
	return db, err
}

func (s setting) open(tb testing.TB, path string) *sql.DB {
	tb.Helper()
	if s.driver == "sqlite" {
		tier.NoRace(tb)
	}
	db, err := s.openPool(path)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := db.Close(); err != nil {
			tb.Error(err)
		}
	})
	return db
}

// newPath returns the path of a database that does not exist yet.
func newPath(tb testing.TB) string {
	tb.Helper()
	return filepath.Join(tb.TempDir(), "rheo.db")
}

// newStore returns a store without a schema.
func newStore(tb testing.TB, db *sql.DB, options *sqlitestore.Options) *sqlitestore.Store {
	tb.Helper()
	s := sqlitestore.New(db, options)
	tb.Cleanup(func() {
		if err := s.Close(); err != nil {
			tb.Error(err)
		}
	})
	return s
}

// anyJournal returns the options for a test that also runs without WAL.
func anyJournal() *sqlitestore.Options { return &sqlitestore.Options{AllowDataLoss: true} }

// newClient returns a client of a store that has its schema.
func newClient(tb testing.TB, db *sql.DB) (*rheo.Client, *sqlitestore.Store) {
	tb.Helper()
	s := newStore(tb, db, anyJournal())
	if err := s.EnsureSchema(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return rheo.New(s, nil), s
}

// reader has a stream with two partitions and a group that reads it. It fetches and settles through the store, as a consumer
// does.
type reader struct {
	store  *sqlitestore.Store
	stream *rheo.Stream
	group  *rheo.Group
}

func newReader(s *sqlitestore.Store) *reader {
	stream := rheo.New(s, nil).Stream("orders")
	return &reader{store: s, stream: stream, group: stream.Group("billing")}
}

func createReader(tb testing.TB, db *sql.DB, config rheo.GroupConfig) *reader {
	tb.Helper()
	client, s := newClient(tb, db)
	stream, err := client.EnsureStream(tb.Context(), "orders", &rheo.StreamConfig{Partitions: 2})
	if err != nil {
		tb.Fatal(err)
	}
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	if _, err := stream.EnsureGroup(tb.Context(), "billing", &config); err != nil {
		tb.Fatal(err)
	}
	return newReader(s)
}

func (r *reader) fetch(ctx context.Context, limit int) ([]*rheo.Delivery, error) {
	deliveries, _, err := r.store.Fetch(ctx, r.newFetch(limit, 30*time.Second))
	return deliveries, err
}

func (r *reader) newFetch(limit int, lease time.Duration) store.FetchRequest {
	return store.FetchRequest{
		Stream: r.stream.Name(), Group: r.group.Name(), Consumer: "test", Max: limit, LeaseDuration: lease,
	}
}

// settle returns an error for each delivery.
func (r *reader) settle(ctx context.Context, outcome store.Outcome, deliveries ...*rheo.Delivery) ([]error, error) {
	return settleIn(ctx, r.store, outcome, deliveries...)
}

func settleIn(ctx context.Context, s rheo.Store, outcome store.Outcome, deliveries ...*rheo.Delivery) ([]error, error) {
	if len(deliveries) == 0 {
		return nil, nil
	}
	request := store.SettleRequest{Stream: deliveries[0].Stream, Group: deliveries[0].Group}
	for _, d := range deliveries {
		request.Settlements = append(request.Settlements, store.Settlement{Lease: d.Lease, Outcome: outcome, Reason: "test"})
	}
	return s.Settle(ctx, request)
}

// ack returns all errors, joined.
func (r *reader) ack(ctx context.Context, deliveries ...*rheo.Delivery) error {
	errs, err := r.settle(ctx, store.Acknowledge, deliveries...)
	return errors.Join(append(errs, err)...)
}

func newEvent(id string) rheo.Event {
	return rheo.Event{ID: id, Key: "k", Type: "ordered", Payload: []byte(`{"total":12.50}`)}
}
