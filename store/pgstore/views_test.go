package pgstore_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// leaseRow is a row of the view rheo_leases.
type leaseRow struct {
	From, To  int64
	State     string
	Attempt   int
	Consumer  *string
	Claim     *string
	LastError *string
}

func (r leaseRow) String() string {
	text := func(s *string) string {
		if s == nil {
			return "-"
		}
		return *s
	}
	return fmt.Sprint(r.State, " ", r.Attempt, " ", text(r.Consumer), " ", text(r.Claim), " ", text(r.LastError))
}

// The events have many different consumers, and their reasons repeat.
func TestLeasesView(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	ctx := t.Context()
	orders := d.createStream(t, "orders", 1)
	if _, err := orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{MaxAttempts: 100}); err != nil {
		t.Fatal(err)
	}
	if _, err := orders.Append(ctx, numberedEvents(300)...); err != nil {
		t.Fatal(err)
	}
	if _, err := d.fetch(ctx, "orders", "g", 7, time.Microsecond); err != nil { // these events get a strike
		t.Fatal(err)
	}
	want := make(map[int64]leaseRow)
	for i := range 20 {
		consumer := fmt.Sprint("consumer ", i)
		deliveries, _, err := d.store.Fetch(ctx, store.FetchRequest{
			Stream: "orders", Group: "g", Consumer: consumer, Max: 10, LeaseDuration: time.Duration(i+1) * time.Hour,
		})
		if err != nil {
			t.Fatal(err)
		}
		for j, delivery := range deliveries {
			claim := delivery.Lease.ID[:16]
			row := leaseRow{State: "in flight", Attempt: delivery.Attempt, Consumer: &consumer, Claim: &claim}
			if delivery.LastError != "" {
				row.LastError = &delivery.LastError
			}
			if j%3 == 0 {
				reason := fmt.Sprint("reason ü ", i%4)
				retry := store.Settlement{Outcome: store.Retry, Reason: reason, Delay: time.Duration(j) * time.Minute}
				if err := d.settle(ctx, retry, delivery); err != nil {
					t.Fatal(err)
				}
				row = leaseRow{State: "retrying", Attempt: delivery.Attempt, LastError: &reason}
			}
			if want[delivery.Sequence] = row; j == 5 {
				if err := d.acknowledge(ctx, delivery); err != nil {
					t.Fatal(err)
				}
				delete(want, delivery.Sequence)
			}
		}
	}
	rows, err := d.pool.Query(ctx, `
		SELECT from_sequence, to_sequence, state, attempt, consumer, claim, last_error
		FROM rheo_leases WHERE stream = 'orders' AND "group" = 'g'`)
	if err != nil {
		t.Fatal(err)
	}
	found, err := pgx.CollectRows(rows, pgx.RowToStructByPos[leaseRow])
	if err != nil {
		t.Fatal(err)
	}
	got := 0
	for _, row := range found {
		for n := row.From; n <= row.To; n++ {
			got++
			if row.String() != want[n].String() {
				t.Errorf("sequence %d: %s, want %s", n, row, want[n])
			}
		}
	}
	if got != len(want) {
		t.Errorf("the view has %d events, want %d", got, len(want))
	}
}

func TestLagAndDeadLettersViews(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	ctx := t.Context()
	orders := d.createStream(t, "orders", 1, "g", "new")
	if _, err := orders.Append(ctx, eventsWithIDs("a", "b", "c", "d", "e")...); err != nil {
		t.Fatal(err)
	}
	deliveries := d.mustFetch(t, "orders", "g", 4)
	if err := d.acknowledge(ctx, deliveries[0]); err != nil {
		t.Fatal(err)
	}
	if err := d.settle(ctx, store.Settlement{Outcome: store.Reject, Reason: "it's broken"}, deliveries[2]); err != nil {
		t.Fatal(err)
	}
	if err := d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Hour}, deliveries[3]); err != nil {
		t.Fatal(err)
	}
	var lines []string
	err := d.pool.QueryRow(ctx, `
		SELECT array_agg(concat_ws(' ', stream, "group", partition, frontier, last, lag, unfinished, in_flight, retrying, oldest_unfinished < now())
		                 ORDER BY "group")
		FROM rheo_lag`).Scan(&lines)
	if err != nil {
		t.Fatal(err)
	}
	checkIDs(t, "rheo_lag", lines, "orders g 0 1 5 4 3 1 1 t", "orders new 0 0 5 5 5 0 0 t")
	info, err := orders.Group("g").Info(ctx)
	if err != nil || info.Unfinished != 3 || info.InFlight != 1 || info.Retrying != 1 {
		t.Errorf("the view and Group.Info differ: %+v, %v", info, err)
	}
	var line string
	err = d.pool.QueryRow(ctx, `
		SELECT concat_ws(' ', stream, "group", partition, sequence, id, attempts, reason, payload, failed_at < now()) FROM rheo_dead_letters`).Scan(&line)
	if err != nil || line != `orders g 0 3 c 1 it's broken {"a": [1]} t` {
		t.Errorf("rheo_dead_letters: %q, %v", line, err)
	}
}

func TestViewsAfterTrim(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	ctx := t.Context()
	orders := d.createStream(t, "orders", 1, "early", "late")
	if _, err := orders.Append(ctx, eventsWithIDs("a", "b", "c", "d", "e", "f")...); err != nil {
		t.Fatal(err)
	}
	early := d.mustFetch(t, "orders", "early", 6)
	if err := errors.Join(d.settle(ctx, rejection, early[1]), d.acknowledge(ctx, early[0], early[2])); err != nil {
		t.Fatal(err)
	}
	if _, err := d.store.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{3}, Limit: 100}); err != nil {
		t.Fatal(err)
	}
	check := func(what, query string, want ...string) {
		t.Helper()
		var lines []string
		if err := d.pool.QueryRow(ctx, query).Scan(&lines); err != nil {
			t.Fatal(err)
		}
		checkIDs(t, what, lines, want...)
	}
	const lag = `SELECT array_agg(concat_ws(' ', "group", frontier, lag, unfinished, in_flight) ORDER BY "group") FROM rheo_lag`
	check("rheo_lag", lag, "early 3 3 3 3", "late 3 3 3 0")
	d.mustFetch(t, "orders", "late", 2)
	check("rheo_lag after a fetch", lag, "early 3 3 3 3", "late 3 3 3 2")
	check("rheo_leases", `SELECT array_agg(concat_ws(' ', from_sequence, to_sequence, state, attempt)) FROM rheo_leases WHERE "group" = 'late'`,
		"4 5 in flight 1")
	check("rheo_dead_letters", `SELECT array_agg(concat_ws(' ', "group", sequence, id, payload)) FROM rheo_dead_letters`, `early 2 b {"a": [1]}`)
}

// Without a consumer, nothing appends a scheduled event. So an autoscaler must see it in a view.
func TestDueView(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	orders := d.createStream(t, "orders", 2)
	d.createStream(t, "quiet", 1)
	runSQL(t, d.url, "SELECT rheo_append('orders', at => due) FROM unnest(ARRAY[to_timestamp(7), now(), now() + interval '1 hour']) due")
	const query = "SELECT string_agg(concat_ws(' ', stream, events, extract(epoch FROM oldest)::bigint), ', ' ORDER BY stream) FROM rheo_due"
	if got := queryValue[string](t, d.pool, query); got != "orders 2 7, quiet 0" {
		t.Errorf("the view has %s", got)
	}
	if _, err := orders.AppendDue(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := queryValue[string](t, d.pool, query); got != "orders 0, quiet 0" {
		t.Errorf("after AppendDue, the view has %s", got)
	}
}

// An autoscaler or a dashboard often has such a role.
func TestRoleThatMayOnlyReadViews(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 3)
	e.must(e.settle(t.Context(), store.Settlement{Outcome: store.Retry, Delay: time.Hour}, e.mustFetch(t, "orders", "g", 2)[0]))
	role, url := newRole(t, e.url, "public")
	runSQL(t, e.url, fmt.Sprintf("REVOKE ALL ON ALL TABLES IN SCHEMA public FROM %[1]s; GRANT SELECT ON rheo_lag, rheo_leases TO %[1]s", role))
	const query = "SELECT concat_ws(' ', not_reached, in_flight, waiting_for_time, (SELECT count(*) FROM rheo_leases)) FROM rheo_lag"
	if got := queryValue[string](t, newPool(t, url, nil), query); got != "1 1 1 2" {
		t.Errorf("the role reads %s, want 1 1 1 2", got)
	}
}
