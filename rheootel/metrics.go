package rheootel

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/rheo-go/rheo/observe"
)

// This file creates the counters and histograms, and updates them when an operation ends or a notice arrives. The
// metrics that query the store are in gauges.go.

// metrics are documented in docs/reference/metrics.md.
type metrics struct {
	eventsAppended, eventsAppendedTx, eventsDuplicate metric.Int64Counter
	eventsFetched, eventsSettled, eventsDeadLettered  metric.Int64Counter
	eventsDropped                                     metric.Int64Counter
	leasesRenewed, leasesLost                         metric.Int64Counter
	handlerPanics, consumerOutages, storeFailures     metric.Int64Counter
	consumersRunning                                  metric.Int64UpDownCounter
	handlerDuration, storeDuration                    metric.Float64Histogram
}

func newMetrics(meter metric.Meter) metrics {
	m := instrumentFactory{meter}
	return metrics{
		eventsAppended:     m.newCounter("rheo.events.appended", "{event}", "Events appended outside of your transactions"),
		eventsAppendedTx:   m.newCounter("rheo.events.appended_tx", "{event}", "Events appended in your transactions"),
		eventsDuplicate:    m.newCounter("rheo.events.duplicate", "{event}", "Events appended again that the stream already had"),
		eventsDropped:      m.newCounter("rheo.events.dropped", "{event}", "Events in your transactions whose ID was already used by another event"),
		eventsFetched:      m.newCounter("rheo.events.fetched", "{event}", "Events leased"),
		eventsSettled:      m.newCounter("rheo.events.settled", "{event}", "Events settled, by outcome"),
		eventsDeadLettered: m.newCounter("rheo.events.dead_lettered", "{event}", "Events that became dead letters"),
		leasesRenewed:      m.newCounter("rheo.leases.renewed", "{lease}", "Leases renewed"),
		leasesLost:         m.newCounter("rheo.leases.lost", "{lease}", "Leases that ended before their event was settled"),
		handlerPanics:      m.newCounter("rheo.handler.panics", "{call}", "Handler calls that panicked, by type"),
		consumerOutages:    m.newCounter("rheo.consumer.outages", "{outage}", "Times that the store began to fail"),
		storeFailures:      m.newCounter("rheo.store.failures", "{call}", "Store calls that failed, by reason"),
		consumersRunning:   m.newUpDownCounter("rheo.consumer.running", "{consumer}", "Consumers and receivers that are running"),
		handlerDuration:    m.newHistogram("rheo.handler.duration", "Duration of handler calls, by type and outcome"),
		storeDuration:      m.newHistogram("rheo.store.duration", "Duration of calls to the store, by operation"),
	}
}

// instrumentFactory always returns a usable instrument, and reports any error to OpenTelemetry's error handler.
type instrumentFactory struct{ meter metric.Meter }

func (m instrumentFactory) newCounter(name, unit, description string) metric.Int64Counter {
	made, err := m.meter.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(description))
	return checkMade[metric.Int64Counter](made, err, noop.Int64Counter{})
}

func (m instrumentFactory) newUpDownCounter(name, unit, description string) metric.Int64UpDownCounter {
	made, err := m.meter.Int64UpDownCounter(name, metric.WithUnit(unit), metric.WithDescription(description))
	return checkMade[metric.Int64UpDownCounter](made, err, noop.Int64UpDownCounter{})
}

// newHistogram uses buckets from 10µs, for an in-memory store, up to a minute, for slow handlers.
func (m instrumentFactory) newHistogram(name, description string) metric.Float64Histogram {
	made, err := m.meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(description),
		metric.WithExplicitBucketBoundaries(
			0.00001, 0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60))
	return checkMade[metric.Float64Histogram](made, err, noop.Float64Histogram{})
}

func (m instrumentFactory) newGauge(name, unit, description string) metric.Int64ObservableGauge {
	made, err := m.meter.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
	return checkMade[metric.Int64ObservableGauge](made, err, noop.Int64ObservableGauge{})
}

func (m instrumentFactory) newSecondsGauge(name, description string) metric.Float64ObservableGauge {
	made, err := m.meter.Float64ObservableGauge(name, metric.WithUnit("s"), metric.WithDescription(description))
	return checkMade[metric.Float64ObservableGauge](made, err, noop.Float64ObservableGauge{})
}

// checkMade reports err, and falls back to substitute only if made is nil, because the SDK's instruments are usable
// after most errors.
func checkMade[I comparable](made I, err error, substitute I) I {
	if err != nil {
		otel.Handle(err)
	}
	var none I
	if made == none {
		return substitute
	}
	return made
}

func (o *Observer) addCount(ctx context.Context, counter metric.Int64Counter, n int, l labels) {
	if n > 0 {
		counter.Add(ctx, int64(n), o.labelOptions(l).add...)
	}
}

// recordAppend counts events appended in a user's transaction separately, because they may still be rolled back.
func (o *Observer) recordAppend(ctx context.Context, operation observe.Operation, result observe.Result) {
	l := labels{stream: operation.Stream}
	if operation.Name == observe.OperationAppendTx {
		o.addCount(ctx, o.metrics.eventsAppendedTx, result.Count, l)
		return
	}
	o.addCount(ctx, o.metrics.eventsAppended, result.Count, l)
	o.addCount(ctx, o.metrics.eventsDuplicate, result.Duplicates, l)
}

func (o *Observer) recordHandler(ctx context.Context, operation observe.Operation, result observe.Result) {
	l := labels{stream: operation.Stream, group: operation.Group, eventType: result.RoutedType}
	var panics int64 // adding 0 starts the type's counter, which startCounters can't do because it doesn't know the types
	if result.Reason == "panic" {
		panics = 1
	}
	o.metrics.handlerPanics.Add(ctx, panics, o.labelOptions(l).add...)
	l.outcome = combineOutcomes(result.Outcomes)
	o.metrics.handlerDuration.Record(ctx, result.Duration.Seconds(), o.labelOptions(l).record...)
}

const outcomeLost = "lost"

// combineOutcomes returns the outcome that all events of a handler call share, or "mixed".
func combineOutcomes(outcomes []string) string {
	for _, outcome := range outcomes {
		if outcome != outcomes[0] {
			return "mixed"
		}
	}
	if len(outcomes) == 0 || outcomes[0] == "" {
		return outcomeLost
	}
	return outcomes[0]
}

// failureReasons indicate a problem with the store rather than with the request. Their counter has no other label, so
// that it stays within OpenTelemetry's cardinality limit however many groups there are.
var failureReasons = []string{"unavailable", "ambiguous", "timeout", "failed"}

func (o *Observer) recordStoreCall(ctx context.Context, operation observe.Operation, result observe.Result) {
	l := labels{stream: operation.Stream, group: operation.Group, operation: operation.Name, reason: result.Reason}
	if isUnknownName(operation, result) {
		l.stream = ""
		l.group = ""
	}
	o.metrics.storeDuration.Record(ctx, result.Duration.Seconds(), o.labelOptions(l).record...)
	if slices.Contains(failureReasons, result.Reason) {
		o.addCount(ctx, o.metrics.storeFailures, 1, labels{reason: result.Reason})
	}
	l.operation = ""
	l.reason = ""
	switch operation.Name {
	case "store.fetch":
		o.addCount(ctx, o.metrics.eventsFetched, result.Count, l)
	case "store.append_scheduled":
		o.addCount(ctx, o.metrics.eventsAppended, result.Count, l)
	case "store.renew":
		o.addCount(ctx, o.metrics.leasesRenewed, result.Count, l)
	case "store.settle":
		o.countSettled(ctx, operation, result, l)
	case "store.settle_tx":
		l.outcome = "acknowledge_tx"
		o.addCount(ctx, o.metrics.eventsSettled, result.Count, l)
	}
}

// isUnknownName reports whether the stream or group may not exist. Such names aren't used as labels, because a program
// can ask for an unbounded number of them.
func isUnknownName(operation observe.Operation, result observe.Result) bool {
	switch result.Reason {
	case "not_found", "invalid":
		return true
	}
	switch operation.Name {
	case "store.streams", "store.streams_tx", "store.groups": // these calls omit unknown names instead of failing
		return result.Count == 0
	}
	return false
}

func (o *Observer) countSettled(ctx context.Context, operation observe.Operation, result observe.Result, l labels) {
	if result.Err != nil {
		l.outcome = "failed"
		l.reason = result.Reason
		o.addCount(ctx, o.metrics.eventsSettled, operation.Count, l)
		return
	}
	for rest := result.Outcomes; len(rest) > 0; {
		n := 1 // consecutive events with the same outcome
		for n < len(rest) && rest[n] == rest[0] {
			n++
		}
		l.outcome = rest[0]
		l.reason = ""
		if rest[0] == "" {
			l.outcome = outcomeLost
			l.reason = "stale_lease"
		}
		o.addCount(ctx, o.metrics.eventsSettled, n, l)
		rest = rest[n:]
	}
}

// Notice implements [observe.Observer].
func (o *Observer) Notice(ctx context.Context, notice observe.Notice) {
	l := labels{stream: notice.Stream, group: notice.Group}
	switch notice.Kind {
	case observe.Started:
		o.metrics.consumersRunning.Add(ctx, 1, o.labelOptions(l).add...)
		o.startCounters(ctx, l)
	case observe.Stopped:
		o.metrics.consumersRunning.Add(ctx, -1, o.labelOptions(l).add...)
	case observe.StoreUnavailable:
		o.addCount(ctx, o.metrics.consumerOutages, 1, l)
	case observe.LeasesLost:
		o.addCount(ctx, o.metrics.leasesLost, notice.Count, l)
	case observe.DeadLetter:
		o.addCount(ctx, o.metrics.eventsDeadLettered, notice.Count, l)
	case observe.EventDropped:
		o.addCount(ctx, o.metrics.eventsDropped, notice.Count, l)
	}
}

// startCounters exports the counters of rare events with the value 0. Otherwise a counter would first appear with the
// value 1, which Prometheus doesn't see as an increase, and an alert would miss it.
func (o *Observer) startCounters(ctx context.Context, l labels) {
	for _, counter := range []metric.Int64Counter{o.metrics.leasesLost, o.metrics.eventsDeadLettered, o.metrics.consumerOutages} {
		counter.Add(ctx, 0, o.labelOptions(l).add...)
	}
	l.eventType = observe.OtherType
	o.metrics.handlerPanics.Add(ctx, 0, o.labelOptions(l).add...)
	for _, reason := range failureReasons {
		o.metrics.storeFailures.Add(ctx, 0, o.labelOptions(labels{reason: reason}).add...)
	}
}
