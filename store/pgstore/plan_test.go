package pgstore_test

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/store/pgstore"
)

//go:embed sql/read_each.sql
var readEachStatement string

// A group with a filter or with many retries leases events that are not in a row. To read them must not cost the whole partition, also
// before PostgreSQL has statistics about the stream.
func TestScatteredEventsAreLookedUp(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	if _, err := d.createStream(t, "orders", 1).Append(t.Context(), numberedEvents(5000)...); err != nil {
		t.Fatal(err)
	}
	tx := begin(t, d.pool)
	defer func() { _ = tx.Rollback(t.Context()) }()
	readNumber := func(statement string) (n int64) {
		t.Helper()
		if err := tx.QueryRow(t.Context(), statement).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	var sequences []int64
	for i := range int64(100) {
		sequences = append(sequences, 1+50*i)
	}
	const countRows = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'rheo_events'"
	stream, before := readNumber("SELECT id FROM rheo_streams"), readNumber(countRows)
	if _, err := tx.Exec(t.Context(), strings.ReplaceAll(readEachStatement, "{events}", "rheo_events"), stream, 0, sequences); err != nil {
		t.Fatal(err)
	}
	if n := readNumber(countRows) - before; n != 100 {
		t.Errorf("the server has read %d rows for 100 events", n)
	}
}
