package pgstore_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestScheduleWithSQL(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders, ctx := d.createStream(t, "orders", 8), t.Context()
	runSQL(t, d.url, `SELECT rheo_append('orders', id => 'logged');
		SELECT rheo_append('orders', id => 'logged', at => now() + interval '1 day');
		SELECT rheo_append('orders', id => 'replaced', name => 'reminder', at => now());
		SELECT rheo_append('orders', id => 'later', name => 'reminder', at => now() + interval '3 days');
		SELECT rheo_append('orders', id => 'due', key => 'ada', payload => '[1]', metadata => '{"by": "sql"}', at => now())`)
	for arguments, want := range map[string]string{
		"at => NULL": "time is missing", "name => 'a'": "time is missing", "at => '1969-01-01'": "before 1970",
		"at => now() + interval '11 years'": "at most 10 years ahead", "at => now(), name => E'\\n'": "name holds U+000A",
		"at => now(), id => 'logged', type => 'other'": "conflict",
	} {
		if _, err := d.pool.Exec(ctx, "SELECT rheo_append('orders', "+arguments+")"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", arguments, err, want)
		}
	}
	if n, err := orders.AppendDue(ctx); n != 1 || err != nil {
		t.Fatalf("%d events were due, %v; want 1", n, err)
	}
	due, err := rheo.Collect(orders.Query(ctx, rheo.Filter{Keys: []string{"ada"}}, nil))
	if err != nil || len(due) != 1 || fmt.Sprint(due[0].ID, due[0].Metadata, string(due[0].Payload)) != "duemap[by:sql][1]" {
		t.Errorf("the log has %+v, %v", due, err)
	}
	waiting, err := rheo.Collect(orders.Scheduled(ctx, rheo.Filter{}))
	partition, _ := orders.PartitionOf(ctx, "reminder")
	if err != nil || len(waiting) != 1 || waiting[0].ID != "later" || waiting[0].Partition != partition {
		t.Fatalf("scheduled: %+v, %v", waiting, err)
	}
	if cancelled, err := orders.Cancel(ctx, "", "reminder"); !cancelled || err != nil {
		t.Errorf("Cancel returns %t, %v", cancelled, err)
	}
}

func TestOpenCancelHoldsUpNoOtherEvent(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders, ctx := d.createStream(t, "orders", 1), t.Context()
	events := make([]rheo.ScheduledEvent, 1001)
	for i := range events {
		events[i].At = time.Unix(1, 0)
	}
	events, err := orders.Schedule(ctx, events...)
	if err != nil {
		t.Fatal(err)
	}
	tx, err := d.pool.Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback(ctx) }()
	if _, err := tx.Exec(ctx, "DELETE FROM rheo_scheduled WHERE name <> $1", events[1000].Name); err != nil { // a whole page
		t.Fatal(err)
	}
	if n, err := orders.AppendDue(ctx); n != 1 || err != nil {
		t.Errorf("%d events were appended, %v; want 1", n, err)
	}
}

func TestDeletedStreamLeavesNoScheduledRows(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders, other, ctx := d.createStream(t, "orders", 1), d.createStream(t, "other", 1), t.Context()
	runSQL(t, d.url, `SELECT rheo_append('orders', at => now()) FROM generate_series(1, 2001)`)
	tx, err := d.pool.Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback(ctx) }()
	rowsAfter := func(err error) int {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return queryValue[int](t, d.pool, "SELECT count(*) FROM rheo_scheduled")
	}
	counts := fmt.Sprint(
		rowsAfter(orders.ScheduleTx(ctx, pgstore.PgxTx(tx), rheo.ScheduledEvent{At: time.Now()})),
		rowsAfter(orders.Delete(ctx)), rowsAfter(tx.Commit(ctx)), rowsAfter(other.Delete(ctx)))
	if counts != "2001 0 1 0" {
		t.Errorf("rows at first, after the deletion, after a late commit, and after the next deletion: %s", counts)
	}
}
