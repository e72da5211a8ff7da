package pgstore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// largeEvents returns events that are too large for one statement together. They go to the partitions 0 and 1 in turn.
func largeEvents(name string) []rheo.Event {
	events := make([]rheo.Event, 20)
	for i := range events {
		events[i] = rheo.Event{
			ID: fmt.Sprint(name, i), Partition: i % 2, Key: "k", Timestamp: time.Now(),
			Metadata: map[string]string{"number": fmt.Sprint(i)}, Payload: rheo.JSON(strings.Repeat(string(rune('a'+i)), 450<<10)),
		}
	}
	return events
}

func TestNoAppendHoldsItsPartitionAcrossTheNetwork(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	direct := newDatabase(t, pgstore.Options{})
	orders := direct.createStream(t, "orders", 2)
	proxy := newProxy(t, direct.url)
	far := openDatabase(t, proxy.URL(t, direct.url), pgstore.Options{WithoutNotify: true}, nil)
	appendEvents := func(r store.AppendRequest, events []rheo.Event) error {
		r.Stream = "orders"
		_, _, err := far.store.Append(ctx, r, events)
		return err
	}
	inBoth := func(ids ...string) []rheo.Event {
		events := eventsWithIDs(ids...)
		for i := range events {
			events[i].Partition = i % 2
			events[i].Timestamp = time.Now()
		}
		return events
	}
	for _, c := range []struct {
		name string
		call func() error
	}{
		{"new events", func() error { return appendEvents(store.AppendRequest{}, inBoth("a", "b")) }},
		{"expected sequences", func() error {
			return appendEvents(store.AppendRequest{Expected: map[int]int64{0: 1, 1: 1}}, inBoth("c", "d"))
		}},
		{"one key", func() error {
			return appendEvents(store.AppendRequest{Expected: map[int]int64{0: 0}, OnlyKey: "k"}, inBoth("e"))
		}},
		{"some duplicates", func() error { return appendEvents(store.AppendRequest{}, inBoth("a", "f")) }},
		{"only duplicates", func() error { return appendEvents(store.AppendRequest{}, inBoth("a", "f")) }},
		{"large events", func() error { return appendEvents(store.AppendRequest{}, largeEvents("large")) }},
		{"pending events", func() error {
			tx := begin(t, direct.pool)
			if err := orders.AppendTx(ctx, pgstore.PgxTx(tx), rheo.Event{}); err != nil {
				return err
			}
			if err := tx.Commit(ctx); err != nil {
				return err
			}
			return appendEvents(store.AppendRequest{}, inBoth("g"))
		}},
		{"scheduled events", func() error {
			due := []rheo.ScheduledEvent{{Event: inBoth("h")[0], At: time.Now().Truncate(time.Second), Name: "h", Version: "1"}}
			if err := far.store.Schedule(ctx, store.ScheduleRequest{Stream: "orders"}, due); err != nil {
				return err
			}
			if n, err := far.store.AppendScheduled(ctx, "orders", due); n != 1 {
				return fmt.Errorf("%d events were appended: %w", n, err)
			}
			return nil
		}},
	} {
		proxy.BetweenTrips(func() {
			if _, err := direct.pool.Exec(ctx, "SELECT FROM rheo_partitions FOR UPDATE NOWAIT"); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		}, func() {
			if err := c.call(); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
}

func TestLargeAppend(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 2)
	events := largeEvents("e")
	r := store.AppendRequest{Stream: "orders", Expected: map[int]int64{1: 7}}
	_, _, err := d.store.Append(ctx, r, events)
	checkError(t, "another expected sequence", err, store.ErrOtherLast)
	if _, _, err := d.store.Append(ctx, store.AppendRequest{Stream: "orders"}, events[:1]); err != nil {
		t.Fatal(err)
	}
	r.Expected[1] = 0
	stored, duplicates, err := d.store.Append(ctx, r, events)
	if err != nil || duplicates != 1 {
		t.Fatalf("%d duplicates, %v", duplicates, err)
	}
	logged, err := rheo.Collect(orders.Query(ctx, rheo.Filter{}, nil))
	if err != nil || len(logged) != len(events) {
		t.Fatalf("the log has %d events: %v", len(logged), err)
	}
	for i, given := range events {
		e := logged[i%2*len(events)/2+i/2]
		if e.ID != given.ID || e.Sequence != stored[i].Sequence || e.Metadata["number"] != fmt.Sprint(i) || !slices.Equal(e.Payload, given.Payload) {
			t.Errorf("event %d is stored as %s with the sequence %d, and was returned with %d", i, e.ID, e.Sequence, stored[i].Sequence)
		}
	}
	var staged int
	if err := d.pool.QueryRow(ctx, "SELECT count(*) FROM rheo_pending").Scan(&staged); err != nil || staged > 0 {
		t.Errorf("%d events are still staged: %v", staged, err)
	}
}

func TestLargeAppendInATransaction(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1)
	events := largeEvents("e")
	last := len(events) - 1
	tx := begin(t, d.pool)
	if err := orders.AppendTx(ctx, pgstore.PgxTx(tx), rheo.Event{ID: events[last].ID}); err != nil {
		t.Fatal(err)
	}
	checkError(t, "a conflict in the last piece", orders.AppendTx(ctx, pgstore.PgxTx(tx), events...), rheo.ErrConflict)
	want := []string{events[last].ID}
	others := largeEvents("other")
	for _, e := range others {
		want = append(want, e.ID)
	}
	if err := orders.AppendTx(ctx, pgstore.PgxTx(tx), others...); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	checkIDs(t, "the log", d.ids(t, "orders", 0), want...)
}
