package rheootel_test

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store/memstore"
)

var errDeclined = errors.New("card declined")

// process is a program with a client and an observer. Several processes can share a store.
type process struct {
	t        *testing.T
	client   *rheo.Client
	orders   *rheo.Stream
	billing  *rheo.Group
	observer *rheootel.Observer
	spans    *tracetest.InMemoryExporter
	metrics  *metric.ManualReader
}

// newProcess uses all options except the providers.
func newProcess(t *testing.T, store rheo.Store, options rheootel.Options) *process {
	t.Helper()
	p := &process{t: t, spans: tracetest.NewInMemoryExporter(), metrics: metric.NewManualReader()}
	options.TracerProvider = trace.NewTracerProvider(trace.WithSyncer(p.spans))
	options.MeterProvider = metric.NewMeterProvider(metric.WithReader(p.metrics))
	p.observer = rheootel.New(&options)
	p.client = rheo.New(store, &rheo.Options{Observer: p.observer, Logger: slog.New(slog.DiscardHandler), ProcessName: "worker-1"})
	p.orders = p.client.Stream("orders")
	p.billing = p.orders.Group("billing")
	return p
}

func newStore() rheo.Store { return memstore.New(nil) }

func (p *process) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// createGroup creates the stream orders and its group billing.
func (p *process) createGroup(config rheo.GroupConfig) {
	p.t.Helper()
	_, err := p.client.EnsureStream(p.t.Context(), "orders", &rheo.StreamConfig{Partitions: 1})
	p.must(err)
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	_, err = p.orders.EnsureGroup(p.t.Context(), "billing", &config)
	p.must(err)
}

func (p *process) append(ctx context.Context, ids ...string) {
	p.t.Helper()
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = rheo.Event{ID: id, Type: "order.placed", Key: "secret-key-" + id, Payload: []byte(`{"secret":"payload"}`)}
	}
	_, err := p.orders.Append(ctx, events...)
	p.must(err)
}

// consume runs the handler for a minute, which is enough to finish all events.
func (p *process) consume(handler rheo.Handler, options *rheo.ConsumerOptions) {
	p.t.Helper()
	p.run(rheo.NewConsumer(p.billing, handler, options))
}

func (p *process) run(consumer *rheo.Consumer) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	p.must(consumer.Run(ctx))
	info, err := p.billing.Info(p.t.Context())
	p.must(err)
	if info.Unfinished != 0 {
		p.t.Errorf("%d events are unfinished", info.Unfinished)
	}
}

// listSpans returns the spans with this name that have ended.
func (p *process) listSpans(name string) (found tracetest.SpanStubs) {
	for _, s := range p.spans.GetSpans() {
		if s.Name == name {
			found = append(found, s)
		}
	}
	return found
}

// span returns the only span with this name.
func (p *process) span(name string) tracetest.SpanStub {
	p.t.Helper()
	found := p.listSpans(name)
	if len(found) != 1 {
		p.t.Fatalf("%d spans %q, want 1", len(found), name)
	}
	return found[0]
}

// collect returns the values of all metrics, by name and by attributes. The value of a histogram is its count.
func (p *process) collect() (map[string]map[string]float64, error) {
	var data metricdata.ResourceMetrics
	err := p.metrics.Collect(p.t.Context(), &data)
	found := map[string]map[string]float64{}
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			found[m.Name] = readPoints(p.t, m)
		}
	}
	return found, err
}

func readPoints(t *testing.T, m metricdata.Metrics) map[string]float64 {
	t.Helper()
	points := map[string]float64{}
	set := func(attributes attribute.Set, value float64) {
		points[attributes.Encoded(attribute.DefaultEncoder())] = value
	}
	switch data := m.Data.(type) {
	case metricdata.Sum[int64]:
		for _, p := range data.DataPoints {
			set(p.Attributes, float64(p.Value))
		}
	case metricdata.Gauge[int64]:
		for _, p := range data.DataPoints {
			set(p.Attributes, float64(p.Value))
		}
	case metricdata.Gauge[float64]:
		for _, p := range data.DataPoints {
			set(p.Attributes, p.Value)
		}
	case metricdata.Histogram[float64]:
		for _, p := range data.DataPoints {
			set(p.Attributes, float64(p.Count))
		}
	default:
		t.Fatalf("%s is a %T", m.Name, data)
	}
	return points
}

// attributesOf returns the attributes of a span as text.
func attributesOf(s *tracetest.SpanStub) map[string]string {
	all := make(map[string]string, len(s.Attributes))
	for _, a := range s.Attributes {
		all[string(a.Key)] = a.Value.String()
	}
	return all
}
