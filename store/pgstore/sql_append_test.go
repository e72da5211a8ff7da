package pgstore_test

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestAppendFromATrigger(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 8, "g")
	runSQL(t, d.url, `CREATE TABLE orders (id int, customer text);
		CREATE FUNCTION publish() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			PERFORM rheo_append('orders', type => 'order.placed', key => NEW.customer, payload => to_jsonb(NEW), metadata => '{"by": "sql"}');
			RETURN NULL;
		END $$;
		CREATE TRIGGER publish AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION publish()`)
	runSQL(t, d.url, "BEGIN; INSERT INTO orders VALUES (0, 'never'); ROLLBACK")
	runSQL(t, d.url, "INSERT INTO orders VALUES (1, 'Zoë'), (2, NULL), (3, 'Zoë')")
	if lag := queryValue[string](t, d.pool, "SELECT concat_ws(' ', sum(lag), sum(unfinished), min(oldest_unfinished) < now()) FROM rheo_lag"); lag != "3 3 t" {
		t.Errorf("before any call has read the stream, rheo_lag has %s", lag)
	}
	events, err := rheo.Collect(orders.Query(t.Context(), rheo.Filter{}, &rheo.QueryOptions{ByTime: true}))
	if err != nil || len(events) != 3 {
		t.Fatalf("%d events, %v; want 3", len(events), err)
	}
	for i, e := range events {
		got := fmt.Sprint(e.Type, " ", e.Metadata, " ", e.ID[14:15], " ", len(e.ID), " ", time.Since(e.Timestamp).Abs() < time.Hour)
		if got != "order.placed map[by:sql] 7 36 true" || !strings.Contains(string(e.Payload), fmt.Sprint(`"id": `, i+1)) {
			t.Errorf("event %d is %+v", i+1, e)
		}
		again, err := orders.Append(t.Context(), e)
		if err != nil || again[0].Partition != e.Partition || again[0].Sequence != e.Sequence {
			t.Errorf("Go does not find event %d in its partition: %+v, %v", i+1, again, err)
		}
	}
	hints, stop := d.store.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	runSQL(t, d.url, "INSERT INTO orders VALUES (4, 'Ada')")
	await.Until(t, "the store has moved the event by itself", func() bool { return queryValue[int](t, d.pool, "SELECT count(*) FROM rheo_events") == 4 })
}

func TestSQLChoosesThePartitionsOfErlang(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	vectors, err := os.ReadFile("../storetest/testdata/phash2.tsv")
	if err != nil {
		t.Fatal(err)
	}
	var keys [][]byte
	var partitions, wanted []string
	for line := range strings.Lines(string(vectors)) {
		if fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t"); len(fields) == 3 {
			key, _ := hex.DecodeString(fields[0])
			keys, partitions, wanted = append(keys, key), append(partitions, fields[1]), append(wanted, fields[2])
		}
	}
	const count = `SELECT count(*) FROM unnest($1::bytea[], $2::text[], $3::text[]) AS v(key, n, wanted)
		WHERE rheo_partition_of(v.key, v.n::bigint) = v.wanted::bigint`
	if n := queryValue[int](t, d.pool, count, keys, partitions, wanted); n != 948 {
		t.Errorf("%d of 948 keys have the right partition", n)
	}
}

func TestSQLHasTheLimitsOfGo(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	long := func(n int) string { return strings.Repeat("x", n) }
	nested := func(n int) []byte { return []byte(strings.Repeat("[", n) + strings.Repeat("]", n)) }
	d.commitEvents(t, d.createStream(t, "orders", 1), rheo.Event{ID: "used"})
	for _, e := range []rheo.Event{
		{Stream: "nowhere"},
		{ID: "used"},
		{ID: "used", Type: "other"},
		{ID: long(255), Type: "größe 😀", Key: long(1023) + "\n"},
		{ID: long(256)},
		{Type: long(256)},
		{Key: long(1025)},
		{ID: "a\tb"},
		{Type: "a\u00a0b"},
		{Type: "\u200b"},
		{Type: "\U000e0001"},
		{Metadata: map[string]string{"": "a"}},
		{Metadata: map[string]string{"a": long(65535)}},
		{Metadata: map[string]string{"a": long(65536)}},
		{Metadata: map[string]string{"a": long(65537)}},
		{Payload: rheo.JSON(long(1<<20 - 2))},
		{Payload: rheo.JSON(long(1<<20 - 1))},
		{Payload: nested(64)},
		{Payload: nested(65)},
		{Payload: []byte(`[0, 1.7976931348623157e308, -5e-324]`)},
		{Payload: []byte(`{"a": [-2e308]}`)},
		{Payload: []byte(`1e-400`)},
	} {
		stream := cmp.Or(e.Stream, "orders")
		tx := begin(t, d.pool)
		inGo := d.Stream(stream).AppendTx(t.Context(), pgstore.PgxTx(tx), e)
		_, err := tx.Exec(t.Context(), "SELECT rheo_append($1, $2, $3, $4, $5, $6)", stream, e.Type, e.Key, e.Payload, e.ID, e.Metadata)
		_ = tx.Rollback(t.Context())
		var inSQL *pgconn.PgError
		if (inGo != nil || err != nil) && (inGo == nil || !errors.As(err, &inSQL) || !strings.HasPrefix(inGo.Error(), inSQL.Message)) {
			t.Errorf("Go says %v\nSQL says %v", inGo, err)
		}
	}
	for metadata, want := range map[string]string{`[]`: "must be a JSON object", `{"n": 1}`: "metadata[n] must be a string"} {
		if _, err := d.pool.Exec(t.Context(), "SELECT rheo_append('orders', metadata => $1)", metadata); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("metadata %s: %v", metadata, err)
		}
	}
}

func TestRoleThatMayOnlyAppend(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	d.createStream(t, "orders", 1)
	role := "publisher_" + newPrefix()
	runSQL(t, d.url, "CREATE ROLE "+role+" LOGIN")
	pool := newPool(t, strings.Replace(d.url, "postgres@", role+"@", 1), nil)
	checkDenied := func(statement string) {
		t.Helper()
		if _, err := pool.Exec(t.Context(), statement); !strings.Contains(fmt.Sprint(err), "permission denied") {
			t.Errorf("%s: %v", statement, err)
		}
	}
	checkDenied("SELECT rheo_append('orders')")
	checkDenied("SELECT rheo_cancel('orders', name => 'expiry')")
	runSQL(t, d.url, "GRANT EXECUTE ON FUNCTION rheo_append TO "+role)
	id := queryValue[string](t, pool, "SELECT rheo_append('orders')")
	checkDenied("SELECT * FROM rheo_pending")
	checkDenied("SELECT rheo_move_events(1, true, 1, 1)")
	checkIDs(t, "the log", d.ids(t, "orders", 0), id)
}

// A role with rights on the tables of an older version needs no new ones.
func TestMigrationPassesRightsOn(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url, role := testservers.Postgres(t).Database(t), "service_"+newPrefix()
	for name, sql := range pgstore.Migrations(nil) {
		runSQLFile(t, url, sql)
		if strings.HasPrefix(name, "0009") {
			runSQL(t, url, "CREATE ROLE "+role+" LOGIN; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO "+role)
		}
	}
	d := openDatabase(t, strings.Replace(url, "postgres@", role+"@", 1), pgstore.Options{WithoutNotify: true}, nil)
	d.createStream(t, "orders", 1, "g")
	queryValue[int](t, d.pool, "SELECT count(rheo_append('orders')) FROM generate_series(1, 100)")
	tx, err := d.pool.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err == nil {
		err = effects{d, t}.ackTx(t.Context(), tx, d.mustFetch(t, "orders", "g", 100)[0])
	}
	if err != nil {
		t.Error(err)
	}
	commit(t, tx)
	queryValue[bool](t, d.pool, "SELECT rheo_cancel('orders', name => 'expiry') FROM rheo_due")
}

// Each export must be importable, so both sides refuse the same characters. Earlier versions have stored all that unicode.IsPrint accepts.
func TestSQLAndGoAcceptTheSameNames(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	orders := d.createStream(t, "orders", 1)
	var characters []rune
	for r := rune(1); r <= unicode.MaxRune; r++ {
		// Above U+20000, all refused ranges begin and end at multiples of 16.
		if utf8.ValidRune(r) && (r < 0x20000 || r%16 == 0 || r%16 == 15) {
			characters = append(characters, r)
		}
	}
	inSQL := queryValue[[]bool](t, d.pool, "SELECT array_agg(rheo_name_problem('type', chr(r)) IS NULL) FROM unnest($1::integer[]) r", characters)
	for i, r := range characters {
		// The payload is checked after the type, and keeps the event from being stored.
		_, err := orders.Append(t.Context(), rheo.Event{Type: string(r), Payload: []byte("?")})
		inGo := strings.Contains(err.Error(), "payload")
		if inGo != inSQL[i] || !inGo && unicode.IsPrint(r) {
			t.Fatalf("%U: accepted by SQL %v, accepted by Go %v, printable %v", r, inSQL[i], inGo, unicode.IsPrint(r))
		}
	}
}

// PostgreSQL cannot prepare a transaction that has notified. Notifications arrive in the order of their commits.
func TestSettingTurnsNotificationsOff(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	ctx := t.Context()
	listener, err := pgx.Connect(ctx, d.url)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close(ctx) }()
	streams := map[string]*rheo.Stream{"off": d.createStream(t, "off", 1), "on": d.createStream(t, "on", 1)}
	channel := queryValue[string](t, d.pool, "SELECT 'rheo_' || 'rheo_pending'::regclass::oid")
	if _, err := listener.Exec(ctx, "LISTEN "+channel); err != nil {
		t.Fatal(err)
	}
	for _, setting := range []string{"off", "on"} {
		tx := begin(t, d.pool)
		failOn(t, errorOf(tx.Exec(ctx, "SELECT set_config('rheo.notify', $1, true), rheo_append($1)", setting)))
		commit(t, tx)
		tx = begin(t, d.pool) // PostgreSQL merges the equal notifications of one transaction
		failOn(t, errorOf(tx.Exec(ctx, "SELECT set_config('rheo.notify', $1, true)", setting)))
		failOn(t, streams[setting].AppendTx(ctx, pgstore.PgxTx(tx), rheo.Event{}))
		commit(t, tx)
	}
	for range 2 {
		if got, err := listener.WaitForNotification(ctx); err != nil || got.Payload != "p:on" {
			t.Fatalf("got the notification %+v, %v; want p:on", got, err)
		}
	}
	if n := len(d.ids(t, "off", 0)); n != 2 {
		t.Errorf("%d events were appended without a notification, want 2", n)
	}
}

func TestCancelWithSQL(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	ctx := t.Context()
	orders := d.createStream(t, "orders", 8)
	later := time.Now().Add(time.Hour)
	_, err := orders.Schedule(ctx,
		rheo.ScheduledEvent{At: later, Name: "expiry", Event: rheo.Event{Key: "o-1"}},
		rheo.ScheduledEvent{At: later, Name: "expiry", Event: rheo.Event{Key: "o-2"}},
		rheo.ScheduledEvent{At: later, Event: rheo.Event{Key: "o-3", ID: "logged"}})
	if err != nil {
		t.Fatal(err)
	}
	runSQL(t, d.url, "SELECT rheo_append('orders', key => 'o-3', id => 'logged')")
	runSQL(t, d.url, "BEGIN; SELECT rheo_cancel('orders', 'o-1', 'expiry'); ROLLBACK")
	for _, c := range []struct {
		arguments string
		want      bool
	}{
		{"key => 'o-1', name => 'expiry'", true},
		{"key => 'o-1', name => 'expiry'", false},
		{"name => 'expiry'", false},
		{"key => 'o-3', name => 'logged'", false},
		{"name => rheo_append('orders', at => now())", true},
	} {
		if got := queryValue[bool](t, d.pool, "SELECT rheo_cancel('orders', "+c.arguments+")"); got != c.want {
			t.Errorf("%s: got %v, want %v", c.arguments, got, c.want)
		}
	}
	if left := queryValue[string](t, d.pool, "SELECT string_agg(key, ' ') FROM rheo_scheduled"); left != "o-2" {
		t.Errorf("the events of %s still wait, want o-2", left)
	}
	for _, c := range []struct{ stream, key, name string }{{"nowhere", "", "a"}, {"orders", "o-2", ""}, {"orders", strings.Repeat("x", 1025), "a"}} {
		_, inGo := d.Stream(c.stream).Cancel(ctx, c.key, c.name)
		_, err := d.pool.Exec(ctx, "SELECT rheo_cancel($1, $2, $3)", c.stream, c.key, c.name)
		var inSQL *pgconn.PgError
		if !errors.As(err, &inSQL) || !strings.HasPrefix(fmt.Sprint(inGo), inSQL.Message) {
			t.Errorf("Go says %v\nSQL says %v", inGo, err)
		}
	}
}

// A trigger for each row schedules one name again and again. Only a change writes the row, and the ID is always that of the waiting event.
func TestSchedulingTheSameAgainWritesNothing(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	d.createStream(t, "orders", 1)
	tx := begin(t, d.pool)
	defer func() { _ = tx.Rollback(t.Context()) }()
	calls := []string{
		"at => now()", "at => now(), type => 'a'", "at => now(), payload => '1'", "at => now(), payload => '1.0'", "at => now()",
		`at => now(), metadata => '{"a": "b"}'`, "at => now()", "at => now(), id => 'own'", "at => now()", "at => now() + interval '1 hour'",
	}
	for replaced, arguments := range calls {
		var ids []string
		var waiting string
		var updates int
		err := tx.QueryRow(t.Context(), "SELECT array_agg(DISTINCT rheo_append('orders', name => 'reindex', "+arguments+")) FROM generate_series(1, 5)").Scan(&ids)
		if err == nil {
			err = tx.QueryRow(t.Context(), "SELECT id, pg_stat_get_xact_tuples_updated(tableoid) FROM rheo_scheduled").Scan(&waiting, &updates)
		}
		if err != nil || len(ids) != 1 || ids[0] != waiting || updates != replaced {
			t.Fatalf("%s: got the IDs %v, %s waits after %d updates, %v; want %d updates", arguments, ids, waiting, updates, err, replaced)
		}
	}
}
