package browsertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/pgstore"
)

func openFiles(t *testing.T) rheo.Store {
	t.Helper()
	s := filestore.New(t.TempDir(), nil)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

func openPostgres(t *testing.T) rheo.Store {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), testservers.Postgres(t).Database(t))
	must(t, err)
	t.Cleanup(pool.Close)
	s := pgstore.New(pool, nil)
	t.Cleanup(func() { must(t, s.Close()) })
	must(t, s.EnsureSchema(t.Context()))
	return s
}

// shop is a service with consumers and a dashboard. It runs until the test ends.
type shop struct {
	*testing.T
	client     *rheo.Client
	url        string // of the dashboard
	running    sync.WaitGroup
	isFixed    atomic.Bool // labels can handle long addresses
	isReadOnly atomic.Bool
}

func startShop(t *testing.T, store rheo.Store) *shop {
	t.Helper()
	s := &shop{T: t, client: rheo.New(store, &rheo.Options{Logger: silent, ProcessName: "shop-6c9f7d4b8-x2x4k"})}
	t.Cleanup(s.running.Wait)
	pages := dashboard.New(s.client, &dashboard.Options{Name: "shop, production", Logger: silent, User: func(*http.Request) string {
		if s.isReadOnly.Load() {
			return ""
		}
		return "nadia"
	}})
	mux := http.NewServeMux()
	mux.Handle("/admin/rheo/", pages)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	t.Cleanup(pages.Close)
	s.url = server.URL + "/admin/rheo/"
	return s
}

func (s *shop) createStream(name string, config *rheo.StreamConfig, events ...rheo.Event) *rheo.Stream {
	stream, err := s.client.EnsureStream(s.Context(), name, config)
	must(s.T, err)
	_, err = stream.Append(s.Context(), events...)
	must(s.T, err)
	return stream
}

func (s *shop) startGroup(stream *rheo.Stream, name string, config *rheo.GroupConfig, handler rheo.Handler) *rheo.Group {
	config = cmp.Or(config, new(rheo.GroupConfig))
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	group, err := stream.EnsureGroup(s.Context(), name, config)
	must(s.T, err)
	s.running.Go(func() {
		if err := rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{IgnoreOutages: true}).Run(s.Context()); err != nil {
			s.Error(err)
		}
	})
	return group
}

func (s *shop) readInfo(group *rheo.Group) rheo.GroupInfo {
	info, err := group.Info(s.Context())
	must(s.T, err)
	return info
}

func newOrder(n int, currency string) rheo.Event {
	id, customer := fmt.Sprint("ord_", 5000+n), fmt.Sprint("cus_", 8800+n%97)
	return rheo.Event{
		ID: id, Type: "order.placed", Key: customer,
		Payload: rheo.JSON(map[string]any{"order": id, "customer": customer, "total": 12 + n*37%190, "currency": currency}),
	}
}

// startOrders appends orders all the time. The group billing is stuck behind one of them.
func (s *shop) startOrders() {
	const stuck = 100
	past := make([]rheo.Event, 500)
	for n := range past {
		past[n] = newOrder(n, "EUR")
	}
	past[stuck] = newOrder(stuck, "XAU")
	past[stuck].Timestamp = time.Now().Add(-42 * time.Minute)
	orders := s.createStream("orders", &rheo.StreamConfig{Partitions: 4}, past...)
	s.startGroup(orders, "search-index", nil, func(context.Context, *rheo.Delivery) error { return nil })
	config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Hour}
	s.startGroup(orders, "billing", config, func(_ context.Context, d *rheo.Delivery) error {
		if d.ID == past[stuck].ID {
			return errors.New(`payment provider: 422 unsupported currency "XAU"`)
		}
		if d.ID > past[len(past)-1].ID {
			<-time.After(800 * time.Millisecond) // so that the pages have events in flight
		}
		return nil
	})
	s.running.Go(func() {
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for n := len(past); s.Context().Err() == nil; n++ {
			if _, err := orders.Append(s.Context(), newOrder(n, "EUR")); err != nil && s.Context().Err() == nil {
				s.Error(err)
			}
			<-tick.C
		}
	})
}

// startShipments returns the group labels. It has 500 dead letters because of one bug, and 12 because of another.
func (s *shop) startShipments() *rheo.Group {
	events := make([]rheo.Event, 512)
	for n := range events {
		address := map[string]string{"street": "Hinterhaus, dritter Stock links, bei Familie Meier", "city": "Leipzig"}
		events[n] = rheo.Event{Type: "shipment.packed", Key: fmt.Sprint("shp_", 1000+n), Payload: rheo.JSON(address)}.CausedBy(newOrder(n, "EUR"))
	}
	labels := s.startGroup(s.createStream("shipments", nil, events...), "labels", nil, func(_ context.Context, d *rheo.Delivery) error {
		switch {
		case d.Sequence > 500:
			return rheo.Reject(errors.New("carrier: no service to this postcode"))
		case !s.isFixed.Load():
			return rheo.Reject(fmt.Errorf("label for %s: the street is longer than 35 characters", d.Key))
		}
		return nil
	})
	await.Within(s.T, patience, "the dead letters", func() bool { return s.readInfo(labels).DeadLetters == 512 })
	return labels
}

// pauseNewsletter leaves a paused group that keeps old events from being removed.
func (s *shop) pauseNewsletter() {
	events := make([]rheo.Event, 240)
	for n := range events {
		events[n] = rheo.Event{Type: "customer.joined", Key: fmt.Sprint("cus_", n), Timestamp: time.Now().Add(time.Duration(n-240) * time.Hour)}
	}
	newsletter, err := s.createStream("customers", &rheo.StreamConfig{Partitions: 16}, events...).EnsureGroup(s.Context(), "newsletter", nil)
	must(s.T, err)
	must(s.T, newsletter.Pause(s.Context(), "we move to another mail provider", time.Time{}))
	_, err = s.client.EnsureStream(s.Context(), "customers", &rheo.StreamConfig{MaxAge: 7 * 24 * time.Hour})
	must(s.T, err)
}
