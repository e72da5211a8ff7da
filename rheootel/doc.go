// Package rheootel makes OpenTelemetry traces and metrics of what Rheo does in your program:
//
//	observer := rheootel.New(nil)
//	client := rheo.New(store, &rheo.Options{Observer: observer})
//	gauges, err := observer.RegisterGauges(client, &rheootel.GaugeOptions{Groups: []*rheo.Group{billing}})
//
// An append has a span, and so has each call of a handler. The metadata of an event carries the trace from one to the other, also
// if another process handles the event.
//
// Metrics count events, lost leases and dead letters, and measure handlers and calls to the store. [Observer.RegisterGauges]
// adds the progress of your groups. The guide docs/guides/observability.md sets up alerts and a dashboard, and
// docs/reference/metrics.md lists all metrics.
//
// Spans and metrics never contain keys or payloads. The attributes of metrics have few values: names of streams and groups that
// exist, and fixed words.
package rheootel
