package pgstore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// newProxy starts a proxy before the server of the URL.
func newProxy(t *testing.T, address string) *testservers.Proxy {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return testservers.NewProxy(t, u.Host)
}

// newDatabaseBehindProxy opens a store with a single connection, which goes through a proxy. The clock may be nil.
func newDatabaseBehindProxy(t *testing.T, mode pgx.QueryExecMode, clock storekit.Clock) (*database, *testservers.Proxy) {
	t.Helper()
	tier.Ordinary(t)
	address := migrated.Database(t)
	proxy := newProxy(t, address)
	d := openDatabase(t, proxy.URL(t, address), pgstore.Options{WithoutNotify: true, Clock: clock}, func(c *pgxpool.Config) {
		c.MaxConns = 1
		c.ConnConfig.DefaultQueryExecMode = mode
		c.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	})
	d.directURL = address
	return d, proxy
}

func TestRoundTrips(t *testing.T) {
	t.Parallel()
	d, proxy := newDatabaseBehindProxy(t, pgx.QueryExecModeCacheStatement, storetest.NewClock())
	ctx := t.Context()
	orders := d.createStream(t, "orders", 4, "g", "filtered")
	customers := d.createStream(t, "customers", 1)
	if _, err := customers.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey}); err != nil {
		t.Fatal(err)
	}
	var key string
	var deliveries []*rheo.Delivery
	var last int64 // the sequence of the last event in partition 0
	steps := []struct {
		name string
		most int64
		do   func() error
	}{
		{"append of 100", 1, func() error { _, err := orders.Append(ctx, numberedEvents(100)...); return err }},
		{"append of 1", 1, func() error { _, err := orders.Append(ctx, rheo.Event{}); return err }},
		{"stream", 1, func() error {
			info, err := orders.Info(ctx)
			if err == nil {
				last = info.Last[0]
			}
			return err
		}},
		{"append with an expected sequence", 1, func() error {
			r := store.AppendRequest{Stream: "orders", Expected: map[int]int64{0: last}}
			_, _, err := d.store.Append(ctx, r, []rheo.Event{{ID: rand.Text(), Timestamp: time.Now(), Payload: []byte("1")}})
			return err
		}},
		{"fetch", 1, func() (err error) {
			deliveries, err = d.fetch(ctx, "orders", "g", 60, time.Minute)
			return err
		}},
		{"renew", 1, func() error { return d.renew(ctx, time.Minute, deliveries...) }},
		{"settle", 1, func() error {
			r := store.SettleRequest{Stream: "orders", Group: "g"}
			for i, delivery := range deliveries {
				r.Settlements = append(r.Settlements, store.Settlement{
					Lease: delivery.Lease, Outcome: []store.Outcome{store.Acknowledge, store.Retry, store.Reject}[i%3],
					Delay: time.Duration(i%3) * time.Hour,
				})
			}
			return joinErrors(d.store.Settle(ctx, r))
		}},
		{"fetch of the rest", 1, func() error {
			_, err := d.fetch(ctx, "orders", "g", 1000, time.Minute)
			return err
		}},
		{"fetch of nothing", 1, func() error {
			deliveries, err := d.fetch(ctx, "orders", "g", 1000, time.Minute)
			if len(deliveries) > 0 {
				return errors.New("there was something")
			}
			return err
		}},
		{"read", 1, func() error {
			_, err := d.store.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 100})
			return err
		}},
		{"query", 1, func() error {
			_, err := rheo.Collect(orders.Query(ctx, rheo.Filter{}, &rheo.QueryOptions{Limit: 10}))
			return err
		}},
		{"dead letters", 1, func() error { _, err := d.store.DeadLetters(ctx, "orders", "g", nil, 100); return err }},
		{"fetch with a filter that selects nothing", 1, func() error {
			r := store.FetchRequest{Stream: "orders", Group: "filtered", Max: 100, LeaseDuration: time.Minute}
			r.Where = []store.Predicate{{Field: "type", Op: "=", Values: []any{"rare"}}}
			deliveries, report, err := d.store.Fetch(ctx, r)
			if len(deliveries) > 0 || report.Skipped == 0 {
				return fmt.Errorf("fetched %d events, and skipped %d", len(deliveries), report.Skipped)
			}
			return err
		}},
		{"append with keys", 1, func() error {
			key = rand.Text()
			_, err := customers.Append(ctx, rheo.Event{Key: key}, rheo.Event{Key: key + "2"})
			return err
		}},
		{"fetch in the order of keys", 1, func() error {
			deliveries, err := d.fetch(ctx, "customers", "g", 1000, time.Minute)
			if err == nil && len(deliveries) != 2 {
				return fmt.Errorf("fetched %d events", len(deliveries))
			}
			return err
		}},
		{"append with a key in flight", 1, func() error {
			_, err := customers.Append(ctx, rheo.Event{Key: key}, rheo.Event{})
			return err
		}},
		{"fetch of an event that must wait for another with its key", 1, func() error {
			r := store.FetchRequest{Stream: "customers", Group: "g", Max: 1000, LeaseDuration: time.Minute}
			deliveries, report, err := d.store.Fetch(ctx, r)
			if err == nil && (len(deliveries) != 1 || !report.KeyWaits) {
				return fmt.Errorf("fetched %d events with the report %+v", len(deliveries), report)
			}
			return err
		}},
		{"erase", 2, func() error {
			_, err := d.store.Erase(ctx, store.EraseRequest{Stream: "orders", Ranges: map[int][]store.Range{0: {{From: 1, To: 2}}}})
			return err
		}},
		{"keep alive", 1, func() error {
			return d.store.KeepAlive(ctx, []store.GroupName{{Stream: "orders", Group: "g"}, {Stream: "orders", Group: "filtered"}})
		}},
		{"groups", 1, func() error { _, err := d.store.Groups(ctx, "orders", "g"); return err }},
	}
	for round := range 2 { // the first one prepares the statements
		for _, step := range steps {
			before := proxy.Trips()
			if err := step.do(); err != nil {
				t.Fatalf("%s: %v", step.name, err)
			}
			if trips := proxy.Trips() - before; round > 0 && trips > step.most {
				t.Errorf("%s took %d round trips, want %d at most", step.name, trips, step.most)
			}
		}
	}
}
