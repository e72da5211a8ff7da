package rheootel_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestBaggageReachesHandlers(t *testing.T) {
	observer := rheootel.New(&rheootel.Options{
		Propagator: propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}),
	})
	ctx := t.Context()
	orders, err := rheo.New(memstore.New(nil), &rheo.Options{Observer: observer}).EnsureStream(ctx, "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	billing, groupErr := orders.EnsureGroup(ctx, "billing", nil)
	bag, bagErr := baggage.Parse("tenant=t-17")
	if err := errors.Join(groupErr, bagErr); err != nil {
		t.Fatal(err)
	}
	for _, flags := range []trace.TraceFlags{0, trace.FlagsSampled} {
		span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: flags})
		request := baggage.ContextWithBaggage(trace.ContextWithSpanContext(ctx, span), bag)
		_, appendErr := orders.Append(request, rheo.Event{})
		_, scheduleErr := orders.Schedule(request, rheo.ScheduledEvent{At: time.Now().Add(-time.Second)})
		if err := errors.Join(appendErr, scheduleErr); err != nil {
			t.Fatal(err)
		}
	}

	var tenants []string
	_, err = rheo.NewConsumer(billing, func(ctx context.Context, _ *rheo.Delivery) error {
		tenants = append(tenants, baggage.FromContext(ctx).Member("tenant").Value())
		return nil
	}, &rheo.ConsumerOptions{Concurrency: 1}).Drain(ctx)
	if err != nil || !slices.Equal(tenants, slices.Repeat([]string{"t-17"}, 4)) {
		t.Errorf("the handlers got the tenants %q and Drain returned %v, want t-17 four times", tenants, err)
	}
}
