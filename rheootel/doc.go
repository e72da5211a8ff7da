// Package rheootel instruments Rheo with OpenTelemetry traces and metrics:
//
//	observer := rheootel.New(nil)
//	client := rheo.New(store, &rheo.Options{Observer: observer})
//	gauges, err := observer.RegisterGauges(client, &rheootel.GaugeOptions{Groups: []*rheo.Group{billing}})
//
// Each append and each handler call gets a span. The trace context travels in the event's metadata, so the spans
// are connected even across processes.
//
// Metrics count events, lost leases and dead letters, and measure handlers and calls to the store.
// [Observer.RegisterGauges] adds the progress of your groups. See docs/guides/observability.md to set up alerts and
// a dashboard, and docs/reference/metrics.md for a list of all metrics.
//
// Spans and metrics never contain payloads, and contain keys only if you ask for them in [GaugeOptions]. By
// default, metric attributes have low cardinality: their values are constants, the names of existing streams and
// groups, or the types that your program routes.
package rheootel
