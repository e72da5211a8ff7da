package pgstore_test

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/store/pgstore"
)

//go:embed sql/dead_letters.sql
var deadLettersStatement string

//go:embed sql/dead_letters_begin.sql
var deadLettersSettings string

// A page of dead letters must not cost the whole partition, even before PostgreSQL has statistics about the stream.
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
	expectRows(0, deadLettersSettings)
	expectRows(200, deadLettersStatement, stream, "billing", 0, 2000, 100)
}
