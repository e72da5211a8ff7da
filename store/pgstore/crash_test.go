package pgstore_test

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/crashload"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// startLoad starts four processes, and returns when they are at work.
func startLoad(t *testing.T, d *database) *crashload.Load {
	t.Helper()
	d.createStream(t, crashload.Stream, 4, crashload.FetchedGroup, crashload.ConsumedGroup)
	load := crashload.Start(t, d.store, d.store, d.store, d.store)
	load.AllowOutages()
	load.AwaitProgress(4)
	return load
}

// shortLeases makes consumers use short leases.
type shortLeases struct{ *pgstore.Store }

func (s shortLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration = crashload.Lease
	return c
}

func TestKillPostgres(t *testing.T) {
	t.Parallel()
	cluster := testservers.OwnPostgres(t)
	d := openDatabase(t, cluster.Database(t), pgstore.Options{}, nil)
	load := startLoad(t, d)
	load.StartConsumer(shortLeases{d.store})
	for range 2 {
		load.AwaitProgress(4)
		cluster.Kill(t)
		cluster.Restart(t)
	}
	load.AwaitProgress(4)
	load.CheckNothingLost()
}

// You can restore a dump that was taken while groups were at work.
func TestDumpAndRestore(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	from := testservers.Postgres(t)
	d := openDatabase(t, from.Database(t), pgstore.Options{}, nil)
	load := startLoad(t, d)
	tx := begin(t, d.pool)
	d.mustAppendTx(t, tx, 0, "pending")
	commit(t, tx)
	file := filepath.Join(t.TempDir(), "dump.sql")
	if out, err := from.Run(t.Context(), "pg_dump", "--file", file, d.url); err != nil {
		t.Fatalf("pg_dump: %v: %s", err, out)
	}
	load.Stop()

	to := testservers.OwnPostgres(t)
	url := to.Database(t)
	if out, err := to.Run(t.Context(), "psql", "-d", url, "-XAtq", "-v", "ON_ERROR_STOP=1", "-f", file); err != nil {
		t.Fatalf("restore: %v: %s", err, out)
	}
	restored := openDatabase(t, url, pgstore.Options{}, nil)
	r := store.AppendRequest{Stream: "orders"}
	e := rheo.Event{ID: "after the restore", Timestamp: time.Now(), Payload: []byte("1")}
	if _, duplicates, err := restored.store.Append(t.Context(), r, []rheo.Event{e}); err != nil || duplicates > 0 {
		t.Fatalf("append: %d duplicates, %v", duplicates, err)
	}
	crashload.Start(t, restored.store).CheckNothingLost() // the leases of the dump expire, and their events come again
	lag, err := restored.lag(t.Context(), "orders", "consumer")
	if err != nil || lag == 0 {
		t.Errorf("the group that never fetched has lag %d, %v", lag, err)
	}
}

func TestLostConnection(t *testing.T) {
	t.Parallel()
	d, proxy := newDatabaseBehindProxy(t, pgx.QueryExecModeExec, nil) // it prepares nothing, so each call sends its statements at once
	ctx := t.Context()
	orders := d.createStream(t, "orders", 1, "g")
	if _, err := orders.Append(ctx, numberedEvents(10)...); err != nil {
		t.Fatal(err)
	}
	deliveries := d.mustFetch(t, "orders", "g", 4)
	calls := []struct {
		name   string
		writes bool
		do     func() error
	}{
		{"read", false, func() error { _, err := d.store.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1}); return err }},
		{"query", false, func() error { _, err := rheo.Collect(orders.Query(ctx, rheo.Filter{}, nil)); return err }},
		{"lag", false, func() error { _, err := d.lag(ctx, "orders", "g"); return err }},
		{"append", true, func() error { _, err := orders.Append(ctx, rheo.Event{ID: "perhaps"}); return err }},
		{"settle", true, func() error { return d.acknowledge(ctx, deliveries[0]) }},
		{"renew", true, func() error { return d.renew(ctx, time.Minute, deliveries[1]) }},
		{"ensure stream", true, func() error { _, err := d.EnsureStream(ctx, "another", nil); return err }},
	}
	for _, c := range calls {
		want := rheo.ErrUnavailable
		if c.writes {
			want = rheo.ErrAmbiguous
		}
		// This opens a connection and caches the group.
		if err := d.renew(ctx, time.Minute, deliveries[3]); err != nil {
			t.Fatal(err)
		}
		proxy.Swallow(true)
		if err := c.do(); !errors.Is(err, want) {
			t.Errorf("%s whose answer was lost: %v, want %v", c.name, err, want)
		}
		proxy.Swallow(false)
		proxy.Refuse(true)
		proxy.Cut()
		d.pool.Reset()
		if err := c.do(); !errors.Is(err, rheo.ErrUnavailable) {
			t.Errorf("%s without a server: %v", c.name, err)
		}
		proxy.Refuse(false)
	}
	e := rheo.Event{ID: "perhaps", Timestamp: time.Now(), Payload: []byte("null")}
	_, duplicates, err := d.store.Append(ctx, store.AppendRequest{Stream: "orders"}, []rheo.Event{e})
	if err != nil || duplicates != 1 {
		t.Errorf("repeated append: %d duplicates, %v; want 1", duplicates, err)
	}
	if err := d.acknowledge(ctx, deliveries[0]); !errors.Is(err, rheo.ErrStaleLease) {
		t.Errorf("repeated settle: %v, want a stale lease", err)
	}
	if err := d.acknowledge(ctx, deliveries[1:]...); err != nil {
		t.Errorf("settle of the other events: %v", err)
	}
}

// Calls return soon after their context ends, even if the database does not answer.
func TestContextEndsWhileAPartitionIsLocked(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	d := openDatabase(t, migrated.Database(t), pgstore.Options{}, func(c *pgxpool.Config) { c.MaxConns = 4 })
	orders := d.createStream(t, "orders", 1, "g")
	tx := begin(t, d.pool)
	defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // there is nothing to keep
	if _, err := tx.Exec(t.Context(), "SELECT * FROM rheo_partitions FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	var all sync.WaitGroup
	for range 3 { // the first one waits for the database, the others wait for the first one
		all.Go(func() {
			_, err := orders.Append(ctx, rheo.Event{})
			if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, rheo.ErrUnavailable) {
				t.Errorf("append: %v, want the error of the context", err)
			}
		})
	}
	all.Wait()
}
