package rheootel_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store"
)

// The attributes of most metrics.
const (
	inOrders  = "rheo.stream=orders"
	inBilling = "rheo.group=billing,rheo.stream=orders"
)

// expect compares the metrics that are named in want.
func (p *process) expect(want map[string]map[string]float64) {
	p.t.Helper()
	all, err := p.collect()
	p.must(err)
	got := map[string]map[string]float64{}
	for name := range want {
		got[name] = all[name]
	}
	if diff := cmp.Diff(want, got); diff != "" {
		p.t.Errorf("metrics, -want +got: %s", diff)
	}
}

func TestCounters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{MaxAttempts: 2})
		p.append(t.Context(), "fine", "refused", "poison", "early")
		p.append(t.Context(), "fine")
		released := false
		p.consume(func(_ context.Context, d *rheo.Delivery) error {
			switch {
			case d.ID == "refused":
				return rheo.Reject(errDeclined)
			case d.ID == "poison":
				panic("poison")
			case d.ID == "early" && !released:
				released = true
				return rheo.Release(time.Second)
			}
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1})
		outcomes := map[string]float64{
			"rheo.group=billing,rheo.outcome=acknowledge,rheo.stream=orders": 2,
			"rheo.group=billing,rheo.outcome=retry,rheo.stream=orders":       2,
			"rheo.group=billing,rheo.outcome=reject,rheo.stream=orders":      1,
			"rheo.group=billing,rheo.outcome=release,rheo.stream=orders":     1,
		}
		calls := map[string]float64{}
		for attributes, count := range outcomes {
			calls[attributes+",rheo.type=_OTHER"] = count
		}
		stored := maps.Clone(outcomes) // the failure of a last attempt is stored as a rejection
		stored["rheo.group=billing,rheo.outcome=retry,rheo.stream=orders"] = 1
		stored["rheo.group=billing,rheo.outcome=reject,rheo.stream=orders"] = 2
		p.expect(map[string]map[string]float64{
			"rheo.events.appended":      {inOrders: 4},
			"rheo.events.duplicate":     {inOrders: 1},
			"rheo.events.fetched":       {inBilling: 6},
			"rheo.events.settled":       stored,
			"rheo.events.dead_lettered": {inBilling: 2},
			"rheo.handler.panics":       {inBilling + ",rheo.type=_OTHER": 2},
			"rheo.handler.duration":     calls,
			"rheo.consumer.running":     {inBilling: 0},
		})
	})
}

// An event whose lease was lost has an outcome of its own.
func TestLostLeaseCounters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "order-1")
		receiver := rheo.NewReceiver(p.billing, nil)
		defer receiver.Close()
		events, err := receiver.Receive(t.Context(), 1)
		p.must(err)
		p.expect(map[string]map[string]float64{"rheo.leases.lost": {inBilling: 0}}) // Prometheus must see it before it increases
		p.waitForRenewal()
		p.must(p.billing.Seek(t.Context(), rheo.Beginning))
		if err := receiver.Settle(t.Context(), nil, events...); !errors.Is(err, rheo.ErrStaleLease) {
			t.Fatal(err)
		}
		synctest.Wait() // the loss is reported after Settle has its result
		p.expect(map[string]map[string]float64{
			"rheo.leases.renewed": {inBilling: 1},
			"rheo.leases.lost":    {inBilling: 1},
			"rheo.events.settled": {
				"rheo.group=billing,rheo.outcome=lost,rheo.reason=stale_lease,rheo.stream=orders": 1,
			},
		})
	})
}

// waitForRenewal waits until a receiver that was created just now has renewed its leases once.
func (p *process) waitForRenewal() {
	time.Sleep(4 * time.Second) // as for a slow handler
	synctest.Wait()
}

// failingStore cannot settle or renew.
type failingStore struct{ rheo.Store }

func (failingStore) Settle(context.Context, store.SettleRequest) ([]error, error) {
	return nil, fmt.Errorf("%w: connection refused", rheo.ErrUnavailable)
}

func (failingStore) Renew(context.Context, store.RenewRequest) ([]error, error) {
	return nil, fmt.Errorf("%w: connection refused", rheo.ErrUnavailable)
}

// Metrics have the reason of calls to the store that fail.
func TestFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, failingStore{newStore()}, rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "order-1", "order-2")
		receiver := rheo.NewReceiver(p.billing, nil)
		defer receiver.Close()
		events, err := receiver.Receive(t.Context(), 2)
		p.must(err)
		p.waitForRenewal()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond) // before the receiver tries again
		defer cancel()
		if err := receiver.Settle(ctx, nil, events...); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		p.expect(map[string]map[string]float64{
			"rheo.events.settled": {
				"rheo.group=billing,rheo.outcome=failed,rheo.reason=unavailable,rheo.stream=orders": 2,
			},
			"rheo.leases.renewed":   nil,
			"rheo.consumer.outages": {inBilling: 1},
		})
		metrics, err := p.collect()
		p.must(err)
		for _, operation := range []string{"store.settle", "store.renew"} {
			failed := "rheo.group=billing,rheo.operation=" + operation + ",rheo.reason=unavailable,rheo.stream=orders"
			if n := metrics["rheo.store.duration"][failed]; n != 1 {
				t.Errorf("%v times %s, want 1", n, failed)
			}
		}
	})
}

func TestNotices(t *testing.T) {
	t.Parallel()
	p := newProcess(t, newStore(), rheootel.Options{})
	for _, n := range []observe.Notice{
		{Kind: observe.Started},
		{Kind: observe.StoreUnavailable, Err: rheo.ErrUnavailable},
		{Kind: observe.StoreAvailable},
		{Kind: observe.LeasesLost, Count: 3},
		{Kind: observe.DeadLetter, Count: 1, Event: observe.Event{ID: "order-1"}},
		{Kind: observe.EventDropped, Count: 1, Event: observe.Event{ID: "order-2"}},
		{Kind: observe.Stopping},
	} {
		n.Stream, n.Group = "orders", "billing"
		p.observer.Notice(t.Context(), n)
	}
	p.expect(map[string]map[string]float64{
		"rheo.consumer.running":     {inBilling: 1},
		"rheo.consumer.outages":     {inBilling: 1},
		"rheo.leases.lost":          {inBilling: 3},
		"rheo.events.dead_lettered": {inBilling: 1},
		"rheo.events.dropped":       {inBilling: 1},
	})
}

// If a program asks for many streams and groups that do not exist, their names do not become attributes.
func TestBoundedCardinality(t *testing.T) {
	t.Parallel()
	p := newProcess(t, newStore(), rheootel.Options{Attributes: []attribute.KeyValue{attribute.String("shop", "a")}})
	p.createGroup(rheo.GroupConfig{})
	for n := range 50 {
		name := strings.Repeat("x", n+1)
		if _, err := p.client.Stream(name).Append(t.Context(), rheo.Event{}); !errors.Is(err, rheo.ErrNotFound) {
			t.Fatal(err)
		}
		if _, err := p.orders.Group(name).Info(t.Context()); !errors.Is(err, rheo.ErrNotFound) {
			t.Fatal(err)
		}
		if err := p.orders.Group(name).Seek(t.Context(), rheo.Beginning); !errors.Is(err, rheo.ErrNotFound) {
			t.Fatal(err)
		}
		if err := p.orders.Group(name).Resume(t.Context()); !errors.Is(err, rheo.ErrNotFound) {
			t.Fatal(err)
		}
	}
	p.append(t.Context(), "order-1")
	p.expect(map[string]map[string]float64{
		"rheo.store.duration": {
			"rheo.operation=store.streams,shop=a":                                            50,
			"rheo.operation=store.groups,shop=a":                                             100, // Info, and Seek for the history of the group
			"rheo.operation=store.pause_group,rheo.reason=not_found,shop=a":                  50,
			"rheo.operation=store.ensure_stream,rheo.stream=orders,shop=a":                   1,
			"rheo.operation=store.streams,rheo.stream=orders,shop=a":                         51, // each Seek looks for the end of the stream
			"rheo.group=billing,rheo.operation=store.ensure_group,rheo.stream=orders,shop=a": 1,
			"rheo.operation=store.append,rheo.stream=orders,shop=a":                          1,
		},
	})
}

// refusingMeter creates no counters.
type refusingMeter struct{ noop.Meter }

func (refusingMeter) Int64Counter(string, ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	return nil, errors.New("this meter has no counters")
}

type refusingProvider struct{ noop.MeterProvider }

func (refusingProvider) Meter(string, ...metric.MeterOption) metric.Meter { return refusingMeter{} }

// An observer works without the metrics that its provider refuses.
func TestRefusedMetrics(t *testing.T) {
	t.Parallel()
	observer := rheootel.New(&rheootel.Options{MeterProvider: refusingProvider{}})
	stream, err := rheo.New(newStore(), &rheo.Options{Observer: observer}).EnsureStream(t.Context(), "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Append(t.Context(), rheo.Event{}); err != nil {
		t.Error(err)
	}
}
