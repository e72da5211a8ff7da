package pgstore_test

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/store/pgstore"
)

//go:embed sql/ledger/read_events.sql
var readEventsStatement string

//go:embed sql/ledger/keys.sql
var keysStatement string

//go:embed sql/dead_letters.sql
var deadLettersStatement string

//go:embed sql/dead_letters_begin.sql
var deadLettersSettings string

// A group with a filter or with many retries leases events that are not in a row. To read them must not cost the whole partition, also
// before PostgreSQL has statistics about the stream. The same holds for a page of dead letters.
func TestScatteredEventsAreLookedUp(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1)
	_, err := orders.Append(t.Context(), numberedEvents(5000)...)
	if err == nil {
		_, err = orders.EnsureGroup(t.Context(), "billing", nil)
	}
	if err != nil {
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
	const countRows = "SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables WHERE relname IN ('rheo_events', 'rheo_rejected')"
	stream := readNumber("SELECT id FROM rheo_streams")
	readNumber(`WITH added AS (
		INSERT INTO rheo_rejected (group_id, partition, sequence, attempts, reason, rejected_at)
		SELECT id, 0, n, 1, '', now() FROM rheo_groups, generate_series(1, 5000) n) SELECT id FROM rheo_groups`)
	tables := strings.NewReplacer("{}", "{}", "{", "rheo_", "}", "")
	expectRows := func(want int64, statement string, args ...any) {
		t.Helper()
		before := readNumber(countRows)
		if _, err := tx.Exec(t.Context(), tables.Replace(statement), args...); err != nil {
			t.Fatal(err)
		}
		if n := readNumber(countRows) - before; n != want {
			t.Errorf("the server has read %d rows, want %d, for\n%s", n, want, statement)
		}
	}
	expectRows(100, readEventsStatement, stream, make([]int, len(sequences)), sequences, sequences, 1<<20)
	expectRows(100, keysStatement, stream, make([]int, len(sequences)), sequences, sequences)
	expectRows(0, deadLettersSettings)
	expectRows(200, deadLettersStatement, stream, "billing", 0, 2000, 100)
}
