package pgstore_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// serveOne appends an event, and fetches it as a consumer does: until a fetch finds nothing.
func (d *database) serveOne(t *testing.T, orders *rheo.Stream) {
	t.Helper()
	if _, err := orders.Append(t.Context(), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{1, 0} {
		deliveries, err := d.fetch(t.Context(), "orders", "g", 10, time.Hour)
		if err != nil || len(deliveries) != want {
			t.Fatalf("fetched %d events, want %d: %v", len(deliveries), want, err)
		}
	}
}

func TestDatabaseLeasesForOneProcessOnlyIfItIsFar(t *testing.T) {
	t.Parallel()
	clock := storetest.NewClock()
	d, proxy := newDatabaseBehindProxy(t, pgx.QueryExecModeCacheStatement, clock)
	orders := openDatabase(t, d.directURL, pgstore.Options{WithoutNotify: true}, nil).createStream(t, "orders", 1, "g")
	for _, c := range []struct {
		trip  time.Duration
		trips int64 // of both fetches
	}{{2 * time.Millisecond, 2}, {time.Millisecond, 3}, {20 * time.Millisecond, 2}} {
		var before int64
		proxy.BetweenTrips(func() { clock.Advance(c.trip) }, func() {
			for range 30 {
				before = proxy.Trips()
				d.serveOne(t, orders)
			}
		})
		if trips := proxy.Trips() - before; trips != c.trips {
			t.Errorf("with round trips of %v, an event takes %d of them, want %d", c.trip, trips, c.trips)
		}
	}
}

// The clock stands still, so the database is near. It leases the first events itself, and the process the later ones.
func TestEachServedEventIsReportedOnce(t *testing.T) {
	t.Parallel()
	const events = 20
	url := testservers.Postgres(t).Database(t)
	d := openDatabase(t, url, pgstore.Options{Clock: storetest.NewClock()}, nil)
	orders := d.createStream(t, "orders", 1, "g")
	listener, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close(context.WithoutCancel(t.Context())) }()
	if _, err := listener.Exec(t.Context(), "LISTEN rheo_wake"); err != nil {
		t.Fatal(err)
	}
	for range events {
		d.serveOne(t, orders)
	}
	if _, err := d.pool.Exec(t.Context(), "NOTIFY rheo_wake, 'end'"); err != nil {
		t.Fatal(err)
	}
	reports := 0
	for payload := ""; payload != "end"; {
		n, err := listener.WaitForNotification(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		payload = n.Payload
		if strings.HasPrefix(payload, "s:") {
			reports++
		}
	}
	if reports != events {
		t.Errorf("%d reports for %d events", reports, events)
	}
}
