package pgstore_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// waitForHint fails the test if no hint comes.
func waitForHint(t *testing.T, after string, hints <-chan struct{}) {
	t.Helper()
	select {
	case <-hints:
	case <-time.After(patience):
		t.Fatalf("no hint after %s", after)
	}
}

// listeners returns the process IDs of the connections that listen.
func (d *database) listeners(t *testing.T) (pids []int32) {
	t.Helper()
	rows, err := d.pool.Query(t.Context(), "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND query LIKE $1", `%LISTEN "%`)
	if err != nil {
		t.Fatal(err)
	}
	for rows.Next() {
		var pid int32
		if err := rows.Scan(&pid); err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	return pids
}

func TestHintsFromAnotherProcess(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	here, there := openDatabase(t, url, pgstore.Options{}, nil), openDatabase(t, url, pgstore.Options{}, nil)
	here.createStream(t, "orders", 1, "g")
	hints, stop := here.store.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	appendEvent := func() {
		if _, err := there.Stream("orders").Append(t.Context(), rheo.Event{}); err != nil {
			t.Fatal(err)
		}
	}
	appendEvent()
	waitForHint(t, "an append", hints)
	tx := begin(t, there.pool)
	if err := there.Stream("orders").AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	commit(t, tx)
	waitForHint(t, "a commit", hints)
	if err := there.settle(t.Context(), store.Settlement{Outcome: store.Retry}, there.mustFetch(t, "orders", "g", 1)...); err != nil {
		t.Fatal(err)
	}
	waitForHint(t, "a retry", hints)

	lost := here.listeners(t)
	if len(lost) != 1 {
		t.Fatalf("%d connections listen, want 1", len(lost))
	}
	if _, err := here.pool.Exec(t.Context(), "SELECT pg_terminate_backend($1)", lost[0]); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "it listens again", func() bool { pids := here.listeners(t); return len(pids) == 1 && pids[0] != lost[0] })
	for len(hints) > 0 {
		<-hints
	}
	appendEvent()
	waitForHint(t, "an append, with a new connection", hints)
}

func TestWithoutNotify(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true, PollInterval: 3 * time.Second})
	orders := d.createStream(t, "orders", 1)
	hints, stop := d.store.Notify("orders")
	defer stop()
	if _, err := orders.Append(t.Context(), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	waitForHint(t, "an append of this process", hints)
	if n := len(d.listeners(t)); n != 0 {
		t.Errorf("%d connections listen", n)
	}
	if interval := d.store.Capabilities().Timing.PollInterval; interval != 3*time.Second {
		t.Errorf("the poll interval is %v, want that of the options", interval)
	}
}
