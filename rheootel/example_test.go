package rheootel_test

import (
	"context"
	"fmt"
	"log"

	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store/memstore"
)

// An append and its handler belong to the same trace. This example keeps the spans in memory, whereas your program
// would export them to a collector.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	spans := tracetest.NewInMemoryExporter()
	observer := rheootel.New(&rheootel.Options{TracerProvider: trace.NewTracerProvider(trace.WithSyncer(spans))})
	client := rheo.New(memstore.New(nil), &rheo.Options{Observer: observer})

	orders, err := client.EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := orders.Append(ctx, rheo.Event{Type: "order.placed"}); err != nil {
		log.Fatal(err)
	}
	consumer := rheo.NewConsumer(billing, func(context.Context, *rheo.Delivery) error {
		cancel() // stop after the first event
		return nil
	}, nil)
	if err := consumer.Run(ctx); err != nil {
		log.Fatal(err)
	}

	appended, handled := spans.GetSpans()[0], spans.GetSpans()[1]
	fmt.Println(appended.Name)
	fmt.Println(handled.Name)
	fmt.Println("one trace:", appended.SpanContext.TraceID() == handled.SpanContext.TraceID())
	// Output:
	// append orders
	// handle orders
	// one trace: true
}

// RegisterGauges adds the progress of your groups to the metrics.
func ExampleObserver_RegisterGauges() {
	ctx := context.Background()
	observer := rheootel.New(nil)
	client := rheo.New(memstore.New(nil), &rheo.Options{Observer: observer})
	orders, err := client.EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}
	gauges, err := observer.RegisterGauges(client, &rheootel.GaugeOptions{Groups: []*rheo.Group{billing}})
	if err != nil {
		log.Fatal(err)
	}
	// ... and before you close the store:
	if err := gauges.Unregister(); err != nil {
		log.Fatal(err)
	}
}
