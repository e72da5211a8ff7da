package pgstore_test

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A deletion cannot go on, because somebody has locked one of the events. Meanwhile all other calls work, also on a stream with the same name.
func TestDeletionHoldsUpNobody(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	old := d.createStream(t, "orders", 2, "g")
	d.createStream(t, "other", 2, "g", "old")
	if _, err := old.AppendTo(ctx, 0, numberedEvents(5000)...); err != nil {
		t.Fatal(err)
	}
	tx := begin(t, d.pool)
	if _, err := tx.Exec(ctx, "SELECT FROM rheo_events WHERE sequence = 3000 FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	deleted := make(chan error, 1)
	go func() { deleted <- old.Delete(ctx) }()
	countEvents := func() (n int) {
		t.Helper()
		if err := d.pool.QueryRow(ctx, "SELECT count(*) FROM rheo_events WHERE partition = 0 AND payload ? 'n'").Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	await.Until(t, "the deletion has made its first step", func() bool { return countEvents() < 5000 })
	for _, name := range []string{"orders", "other"} {
		stream := d.createStream(t, name, 2, "g")
		if _, err := stream.AppendTo(ctx, 0, eventsWithIDs("a", "b")...); err != nil {
			t.Fatal(err)
		}
		if err := d.acknowledge(ctx, d.mustFetch(t, name, "g", 2)...); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Erase(ctx, rheo.Filter{IDs: []string{"a"}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Stream("other").Group("old").Delete(ctx); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-deleted:
		t.Fatalf("the deletion has ended, although an event is locked: %v", err)
	default:
	}
	commit(t, tx)
	if err := <-deleted; err != nil {
		t.Fatal(err)
	}
	if n := countEvents(); n != 0 {
		t.Errorf("%d events of the deleted stream are left", n)
	}
}

// The first call ends before it has removed anything but the name. A Trim of another stream removes the rest.
func TestTrimContinuesDeletion(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	old := d.createStream(t, "old", 2, "g")
	if _, err := old.Append(t.Context(), numberedEvents(100)...); err != nil {
		t.Fatal(err)
	}
	if err := d.settle(t.Context(), rejection, d.mustFetch(t, "old", "g", 10)...); err != nil {
		t.Fatal(err)
	}
	if _, err := d.pool.Exec(t.Context(), "UPDATE rheo_streams SET name = NULL; UPDATE rheo_groups SET name = NULL"); err != nil {
		t.Fatal(err)
	}
	d.createStream(t, "other", 1)
	if _, err := d.store.Trim(t.Context(), store.TrimRequest{Stream: "other", Through: []int64{0}, Limit: 1}); err != nil {
		t.Fatal(err)
	}
	var left int
	err := d.pool.QueryRow(t.Context(), `SELECT (SELECT count(*) FROM rheo_events) + (SELECT count(*) FROM rheo_groups)
		+ (SELECT count(*) FROM rheo_rejected) + (SELECT count(*) FROM rheo_ledgers) + (SELECT count(*) FROM rheo_streams WHERE name IS NULL)`).Scan(&left)
	if err != nil || left != 0 {
		t.Errorf("%d rows are left, %v", left, err)
	}
}

var rejection = store.Settlement{Outcome: store.Reject, Reason: "broken"}

// Another process has the deleted stream in its cache. Its next append must reach the new stream.
func TestAppendToStreamThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1)
	other := openDatabase(t, d.url, pgstore.Options{}, nil)
	for _, id := range []string{"a", "b"} {
		if _, err := other.Stream("orders").Append(t.Context(), eventsWithIDs(id)...); err != nil {
			t.Fatal(err)
		}
		checkIDs(t, "events", d.ids(t, "orders", 0), id)
		if err := orders.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
		d.createStream(t, "orders", 1)
	}
}

func TestKeepAliveRemovesEventsCommittedAfterDeletion(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	old := d.createStream(t, "old", 1)
	orders := d.createStream(t, "orders", 1, "g")
	tx := begin(t, d.pool)
	for _, stream := range []*rheo.Stream{old, orders} {
		failOn(t, stream.AppendTx(t.Context(), pgstore.NewTransactor(d.pool).Tx(tx), eventsWithIDs(stream.Name())...))
	}
	failOn(t, old.Delete(t.Context()))
	commit(t, tx)
	failOn(t, d.store.KeepAlive(t.Context(), []store.GroupName{{Stream: "orders", Group: "g"}}))
	checkIDs(t, "events", d.ids(t, "orders", 0), "orders")
	if n := queryValue[int](t, d.pool, "SELECT count(*) FROM rheo_pending"); n != 0 {
		t.Errorf("%d events of the deleted stream are left", n)
	}
}
