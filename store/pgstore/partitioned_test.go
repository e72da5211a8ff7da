package pgstore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// partitionTable gives each value of a column a table of its own. The indexes get other names.
func (d *database) partitionTable(t *testing.T, table, column string) {
	t.Helper()
	runSQL(t, d.url, fmt.Sprintf(`ALTER TABLE %[1]s RENAME TO old_%[1]s;
		CREATE TABLE %[1]s (LIKE old_%[1]s INCLUDING ALL) PARTITION BY LIST (%[2]s);
		DO $$ DECLARE value bigint; BEGIN
			FOR value IN SELECT DISTINCT %[2]s FROM old_%[1]s LOOP
				EXECUTE format('CREATE TABLE %%I PARTITION OF %[1]s FOR VALUES IN (%%s)', 'part_%[1]s' || value, value);
			END LOOP;
		END $$;
		INSERT INTO %[1]s SELECT * FROM old_%[1]s ORDER BY 1, 2;
		DELETE FROM old_%[1]s`, table, column))
}

// Two streams have the same data, so each row of one has the ctid of a row of the other.
func TestPartitionedTablesKeepOtherRows(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	for _, name := range []string{"orders", "scratch"} {
		stream := d.createStream(t, name, 1, "g", "idle")
		if _, err := stream.Append(ctx, eventsWithIDs("a", "b", "c", "d")...); err != nil {
			t.Fatal(err)
		}
		if err := d.settle(ctx, rejection, d.mustFetch(t, name, "g", 2)...); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Schedule(ctx, rheo.ScheduledEvent{At: time.Unix(1, 0)}, rheo.ScheduledEvent{At: time.Now().Add(time.Hour)}); err != nil {
			t.Fatal(err)
		}
	}
	runSQL(t, d.url, `INSERT INTO rheo_kept SELECT stream_id, sequence + 100, ts, partition, id, key, type, metadata, payload FROM rheo_events`)
	columns := map[string]string{
		"rheo_events": "stream_id", "rheo_kept": "stream_id", "rheo_scheduled": "stream_id",
		"rheo_rejected": "group_id",
	}
	readOrders := func(table string) string {
		return queryValue[string](t, d.pool, fmt.Sprintf(`SELECT coalesce(string_agg(r::text, ' ' ORDER BY r::text), '') FROM %s r WHERE %s IN (
			SELECT unnest(ARRAY[s.id, g.id]) FROM rheo_streams s JOIN rheo_groups g ON g.stream_id = s.id WHERE s.name = 'orders')`, table, columns[table]))
	}
	before := make(map[string]string)
	for table, column := range columns {
		d.partitionTable(t, table, column)
		before[table] = readOrders(table)
	}
	check := func(step string, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", step, err)
		}
		for table := range columns {
			if after := readOrders(table); after != before[table] {
				t.Errorf("%s has changed %s of another stream to %q", step, table, after)
				before[table] = after
			}
		}
	}
	scratch := d.Stream("scratch")
	check("a repeated append", errorOf(scratch.Append(ctx, eventsWithIDs("a")...)))
	check("an acknowledgement", d.settle(ctx, store.Settlement{Outcome: store.Acknowledge}, d.mustFetch(t, "scratch", "idle", 1)...))
	check("AppendDue", errorOf(scratch.AppendDue(ctx)))
	letters, err := rheo.Collect(scratch.Group("g").DeadLetters(ctx, rheo.Filter{}))
	check("DeadLetters", err)
	check("Redrive", errorOf(scratch.Group("g").Redrive(ctx, letters[0])))
	check("Delete", scratch.Delete(ctx))
	if n := queryValue[int](t, d.pool, "SELECT count(*) FROM rheo_events"); n != 4 {
		t.Errorf("%d events are left, want 4", n)
	}
}
