package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// workload is writers and consumers at work, and what the store has confirmed to them.
type workload struct {
	*database
	stop chan struct{}
	all  sync.WaitGroup

	mu       sync.Mutex
	appended map[string]bool
	acked    map[string]int
	handled  atomic.Int64 // events that the consumer of the group "consumer" has handled
}

const workloadLease = 2 * time.Second

func startWorkload(t *testing.T, d *database) *workload {
	t.Helper()
	w := &workload{database: d, stop: make(chan struct{}), appended: make(map[string]bool), acked: make(map[string]int)}
	d.createStream(t, "orders", 4, "counted", "consumer")
	for writer := range 4 {
		w.all.Go(func() { w.appendEvents(t, writer) })
	}
	for range 3 {
		w.all.Go(func() { w.consume(t) })
	}
	return w
}

func (w *workload) stopped() bool {
	select {
	case <-w.stop:
		return true
	default:
		return false
	}
}

// checkOutage fails the test unless an outage of the database can cause the error.
func checkOutage(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, rheo.ErrUnavailable) && !errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("%s: %v", what, err)
	}
}

func (w *workload) appendEvents(t *testing.T, writer int) {
	t.Helper()
	for i := 0; !w.stopped(); i++ {
		events := make([]rheo.Event, 5)
		for j := range events {
			events[j] = rheo.Event{ID: fmt.Sprint(writer, "-", i, "-", j), Payload: []byte(`{"x": 1}`)}
		}
		for !w.stopped() {
			_, err := w.Stream("orders").Append(t.Context(), events...)
			if err == nil {
				w.mu.Lock()
				for _, e := range events {
					w.appended[e.ID] = true
				}
				w.mu.Unlock()
				break
			}
			checkOutage(t, "append", err)
		}
	}
}

// consume acknowledges events of the group "counted", and counts what the store confirms, until nothing is left.
func (w *workload) consume(t *testing.T) {
	t.Helper()
	for {
		last := w.stopped()
		deliveries, err := w.fetchOrSuspect(t.Context(), "counted", 50, workloadLease)
		if err != nil {
			checkOutage(t, "fetch", err)
			continue
		}
		if len(deliveries) == 0 {
			if lag, err := w.lag(t.Context(), "orders", "counted"); err == nil && lag == 0 && last {
				return
			}
			continue
		}
		r := store.SettleRequest{Stream: "orders", Group: "counted"}
		for _, delivery := range deliveries {
			r.Settlements = append(r.Settlements, store.Settlement{Lease: delivery.Lease, Outcome: store.Acknowledge})
		}
		results, err := w.store.Settle(t.Context(), r)
		if err != nil {
			checkOutage(t, "settle", err)
			continue
		}
		w.mu.Lock()
		for i, err := range results {
			if err == nil {
				w.acked[deliveries[i].ID]++
			} else if !errors.Is(err, rheo.ErrStaleLease) {
				t.Errorf("settle: %v", err)
			}
		}
		w.mu.Unlock()
	}
}

// check compares the log and the group with what the store has confirmed.
func (w *workload) check(t *testing.T) {
	t.Helper()
	inLog := make(map[string]bool)
	for p := range 4 {
		for _, id := range w.ids(t, "orders", p) {
			if inLog[id] {
				t.Errorf("%s is in the log twice", id)
			}
			inLog[id] = true
		}
	}
	for id := range w.appended {
		if !inLog[id] {
			t.Errorf("%s was confirmed, but is not in the log", id)
		}
	}
	for id, n := range w.acked {
		if n > 1 {
			t.Errorf("%s was acknowledged %d times", id, n)
		}
	}
	t.Logf("%d events in the log, %d appends confirmed, %d acknowledgements confirmed", len(inLog), len(w.appended), len(w.acked))
}

// shortLeases makes consumers use short leases.
type shortLeases struct{ *pgstore.Store }

func (s shortLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration = workloadLease
	return c
}

// runConsumer handles the events of the group "consumer" until ctx ends.
func (w *workload) runConsumer(ctx context.Context, t *testing.T) {
	t.Helper()
	group := rheo.New(shortLeases{w.store}, nil).Stream("orders").Group("consumer")
	handle := func(context.Context, *rheo.Delivery) error { w.handled.Add(1); return nil }
	if err := rheo.NewConsumer(group, handle, &rheo.ConsumerOptions{Concurrency: 4}).Run(ctx); err != nil {
		t.Errorf("the consumer stopped: %v", err)
	}
}

func (w *workload) countAppended() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.appended)
}

func TestKillPostgres(t *testing.T) {
	t.Parallel()
	cluster := testservers.OwnPostgres(t)
	d := openDatabase(t, cluster.Database(t), pgstore.Options{}, nil)
	w := startWorkload(t, d)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.runConsumer(ctx, t) })
	for range 2 {
		before := w.countAppended()
		waitUntil(t, "500 more events are appended", func() bool { return w.countAppended() > before+500 })
		cluster.Kill(t)
		cluster.Restart(t)
	}
	before := w.countAppended()
	waitUntil(t, "appends work again", func() bool { return w.countAppended() > before+100 })
	close(w.stop)
	w.all.Wait()
	waitUntil(t, "the consumer has handled everything", func() bool {
		lag, err := d.lag(t.Context(), "orders", "consumer")
		return err == nil && lag == 0
	})
	cancel()
	running.Wait()
	w.check(t)
}

// You can restore a dump that was taken while groups were at work.
func TestDumpAndRestore(t *testing.T) {
	t.Parallel()
	from := testservers.Postgres(t)
	d := openDatabase(t, from.Database(t), pgstore.Options{}, nil)
	w := startWorkload(t, d)
	waitUntil(t, "there are some events", func() bool { return w.countAppended() > 300 })
	tx := begin(t, d.pool)
	d.mustAppendTx(t, tx, 0, "pending")
	commit(t, tx)
	file := filepath.Join(t.TempDir(), "dump.sql")
	if out, err := from.Run(t.Context(), "pg_dump", "--file", file, d.url); err != nil {
		t.Fatalf("pg_dump: %v: %s", err, out)
	}
	close(w.stop)
	w.all.Wait()

	to := testservers.OwnPostgres(t)
	url := to.Database(t)
	if out, err := to.Run(t.Context(), "psql", "-d", url, "-XAtq", "-v", "ON_ERROR_STOP=1", "-f", file); err != nil {
		t.Fatalf("restore: %v: %s", err, out)
	}
	restored := &workload{database: openDatabase(t, url, pgstore.Options{}, nil), stop: make(chan struct{}), acked: make(map[string]int)}
	r := store.AppendRequest{Stream: "orders"}
	e := rheo.Event{ID: "after the restore", Timestamp: time.Now(), Payload: []byte("1")}
	if _, duplicates, err := restored.store.Append(t.Context(), r, []rheo.Event{e}); err != nil || duplicates > 0 {
		t.Fatalf("append: %d duplicates, %v", duplicates, err)
	}
	close(restored.stop)
	restored.consume(t) // the leases of the dump expire, and their events come again
	restored.check(t)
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
		// This opens a connection and caches the ledger.
		if err := d.renew(ctx, time.Minute, deliveries[3]); err != nil {
			t.Fatal(err)
		}
		proxy.Swallow(true)
		if err := c.do(); !errors.Is(err, want) {
			t.Errorf("%s whose answer was lost: %v, want %v", c.name, err, want)
		}
		proxy.Swallow(false)
		proxy.Cut()
		proxy.Refuse(true)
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
	t.Parallel()
	d := openDatabase(t, testservers.Postgres(t).Database(t), pgstore.Options{}, func(c *pgxpool.Config) { c.MaxConns = 4 })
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
