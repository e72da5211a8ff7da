package pgstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/rowstest"
	"github.com/rheo-go/rheo/store/pgstore"
)

func (d *database) queryNumber(t *testing.T, statement string) (n int64) {
	t.Helper()
	if err := d.pool.QueryRow(t.Context(), statement).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestWaitingRows(t *testing.T) {
	t.Parallel()
	d := newDatabaseIn(t, pgstore.Ledgers)
	rowstest.Run(t, d.store, func() int64 { return d.queryNumber(t, "SELECT count(*) FROM rheo_waiting") })
}

func TestViewsHaveWaitingRows(t *testing.T) {
	t.Parallel()
	d := newDatabaseIn(t, pgstore.Ledgers)
	orders := rowstest.NewStream(t, d.store, "orders")
	orders.Park("g")
	if _, err := orders.Append(t.Context(), numberedEvents(3)...); err != nil {
		t.Fatal(err)
	}
	d.mustFetch(t, "orders", "g", 2)
	for statement, want := range map[string]int64{
		"SELECT count(*) FROM rheo_waiting":                             rowstest.Events,
		"SELECT frontier FROM rheo_lag":                                 0,
		"SELECT unfinished FROM rheo_lag":                               rowstest.Events + 3,
		"SELECT retrying FROM rheo_lag":                                 rowstest.Events,
		"SELECT in_flight FROM rheo_lag":                                2,
		"SELECT to_sequence FROM rheo_leases WHERE state = 'in flight'": rowstest.Events + 3,
		"SELECT count(*) FROM rheo_leases WHERE state = 'retrying' AND attempt = 1 AND last_error = 'later' AND retry_at > now()": rowstest.Events,
	} {
		if got := d.queryNumber(t, statement); got != want {
			t.Errorf("%s: got %d, want %d", statement, got, want)
		}
	}
}

// The server has planned each function while the table was empty, and has statistics of that time.
func TestWaitingRowsAreLookedUp(t *testing.T) {
	t.Parallel()
	d := newDatabaseIn(t, pgstore.Ledgers)
	d.createStream(t, "orders", 1, "g")
	tx := begin(t, d.pool)
	defer func() { _ = tx.Rollback(t.Context()) }()
	run := func(statement string) (rowsRead int64) {
		t.Helper()
		_, err := tx.Exec(t.Context(), statement)
		if err == nil {
			err = tx.QueryRow(t.Context(), "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'rheo_waiting'").Scan(&rowsRead)
		}
		if err != nil {
			t.Fatal(err)
		}
		return rowsRead
	}
	statements := []string{
		"SELECT rheo_waiting_rows(1, 2000, 4)",
		"SELECT rheo_waiting_heads(1, 1000, 4)",
		"SELECT rheo_waiting_in_lanes(1, '{0, 1}', 2)",
		"SELECT rheo_change_waiting(group_id, 0, version, 1, '{7, 8, 9, 4000}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL) FROM rheo_ledgers",
	}
	run("ANALYZE rheo_waiting")
	for _, statement := range statements {
		run(statement)
	}
	before := run("INSERT INTO rheo_waiting SELECT 1, 1, n, n, n % 2, 5000 - n, n, 0, 0, 1, '' FROM generate_series(1, 5000) n")
	for _, statement := range statements {
		after := run(statement)
		if after-before != 4 {
			t.Errorf("the server has read %d rows, want 4, for %s", after-before, statement)
		}
		before = after
	}
}
