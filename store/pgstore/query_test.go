package pgstore_test

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// The plans of queries use the right index, at 100,000 events.
func TestPayloadIndex(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	last := new(lastQuery)
	d := openDatabase(t, testservers.Postgres(t).Database(t), pgstore.Options{PayloadIndex: true, WithoutNotify: true}, func(c *pgxpool.Config) {
		c.ConnConfig.Tracer = last
	})
	ctx := t.Context()
	orders := d.createStream(t, "orders", 2)
	for _, statement := range []string{
		`INSERT INTO rheo_events (stream_id, partition, sequence, id, key, type, ts, metadata, payload)
		SELECT s.id, n % 2, n / 2 + 1, 'e' || n, '', '', now(), jsonb_build_object('trace', 't' || n),
		       jsonb_build_object('customer', jsonb_build_object('id', n % 20000), 'total', n)
		FROM rheo_streams s, generate_series(0, 99999) n`,
		"UPDATE rheo_partitions SET high = 50000",
		"ANALYZE rheo_events",
	} {
		if _, err := d.pool.Exec(ctx, statement); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		rheo.Condition
		found int
		index string
	}{
		{rheo.Condition{Field: "payload.customer.id", Op: "=", Value: 1234}, 5, "rheo_events_payload"},
		{rheo.Condition{Field: "payload.customer.id", Op: "in", Value: []int{1234, 1235}}, 10, "rheo_events_payload"},
		{rheo.Condition{Field: "metadata.trace", Op: "=", Value: "t777"}, 1, "rheo_events_payload"},
		{rheo.Condition{Field: "id", Op: "=", Value: "e4711"}, 1, "rheo_events_id"},
	} {
		found, err := rheo.Collect(orders.Query(ctx, rheo.Filter{Where: []rheo.Condition{c.Condition}}, nil))
		if err != nil || len(found) != c.found {
			t.Fatalf("%s: found %d events, %v; want %d", c.Field, len(found), err, c.found)
		}
		rows, err := d.pool.Query(ctx, "EXPLAIN "+last.sql, last.arguments...)
		if err != nil {
			t.Fatal(err)
		}
		lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			t.Fatal(err)
		}
		plan := strings.Join(lines, "\n")
		if !strings.Contains(plan, c.index) || strings.Contains(plan, "Seq Scan") {
			t.Errorf("the query for %s %s %v does not use %s:\n%s", c.Field, c.Op, c.Value, c.index, plan)
		}
	}
}

// lastQuery is a tracer that stores the last query for events.
type lastQuery struct {
	sql       string
	arguments []any
}

func (q *lastQuery) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (q *lastQuery) TraceBatchQuery(_ context.Context, _ *pgx.Conn, d pgx.TraceBatchQueryData) {
	isByID := strings.Contains(d.SQL, "AS wanted(id)")
	if isByID || strings.Contains(d.SQL, `FROM "rheo_events" e WHERE`) {
		q.sql, q.arguments = d.SQL, d.Args
	}
}

func (q *lastQuery) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}

func (q *lastQuery) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return ctx
}

func (q *lastQuery) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// A query by key reads only the rows of that key, also if the statistics of the table do not know the stream yet.
func TestKeyIndex(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	last := new(lastQuery)
	d := openDatabase(t, testservers.Postgres(t).Database(t), pgstore.Options{WithoutNotify: true}, func(c *pgxpool.Config) {
		c.ConnConfig.Tracer = last
	})
	ctx := t.Context()
	events := make([]rheo.Event, 2000)
	for i := range events {
		events[i].Key = strconv.Itoa(i % 400)
	}
	for _, indexKeys := range []bool{false, true} {
		if _, err := d.pool.Exec(ctx, "ANALYZE rheo_events"); err != nil {
			t.Fatal(err)
		}
		stream, err := rheo.New(d.store, nil).EnsureStream(ctx, strconv.FormatBool(indexKeys), &rheo.StreamConfig{IndexKeys: indexKeys})
		if err == nil {
			_, err = stream.Append(ctx, events...)
		}
		if err != nil {
			t.Fatal(err)
		}
		check := func(call string, ofKey int, err error) {
			t.Helper()
			if read := last.countRows(t, d.pool); err != nil || (read == ofKey) != indexKeys {
				t.Errorf("with IndexKeys %v, %s reads %d rows for %d events, and returns %v", indexKeys, call, read, ofKey, err)
			}
		}
		for _, o := range []rheo.QueryOptions{{}, {Descending: true}, {ByTime: true}} {
			_, err = rheo.Collect(stream.Query(ctx, rheo.Filter{Keys: []string{"7"}}, &o))
			check("Query", 5, err)
		}
		_, err = stream.AppendExpecting(ctx, "new", 0, rheo.Event{})
		check("AppendExpecting", 0, err)
	}
}

// countRows runs the query again, and returns how many rows it reads from the table.
func (q *lastQuery) countRows(t *testing.T, pool *pgxpool.Pool) (read int) {
	t.Helper()
	type node struct {
		Table   string  `json:"Relation Name"`
		Rows    float64 `json:"Actual Rows"`
		Removed float64 `json:"Rows Removed by Filter"`
		Plans   []node
	}
	var explained []struct{ Plan node }
	if err := pool.QueryRow(t.Context(), "EXPLAIN (ANALYZE, FORMAT JSON) "+q.sql, q.arguments...).Scan(&explained); err != nil {
		t.Fatal(err)
	}
	scan := explained[0].Plan
	for scan.Table == "" {
		scan = scan.Plans[0]
	}
	return int(scan.Rows + scan.Removed)
}
