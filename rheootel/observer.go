package rheootel

import (
	"context"
	"slices"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/rheo-go/rheo/observe"
)

// Options configures an [Observer].
type Options struct {
	// TracerProvider receives the spans. Default: [otel.GetTracerProvider].
	TracerProvider trace.TracerProvider
	// MeterProvider receives the metrics. Default: [otel.GetMeterProvider].
	MeterProvider metric.MeterProvider
	// Propagator injects the trace context into event metadata and extracts it again. All programs that share a
	// stream must use the same one. Default: [propagation.TraceContext], the W3C format.
	Propagator propagation.TextMapPropagator
	// SeparateTraces starts a new trace for each handler call, with a link to the append. Set it if many groups
	// read your events, or if they are handled hours later. Default: the handler joins the append's trace.
	SeparateTraces bool
	// StoreSpans adds a span for each call to the store. Expect a lot of them, because even an idle consumer polls
	// about once per second.
	StoreSpans bool
	// ErrorText adds error messages to spans. Note that a handler's errors may contain customer data. Default: only
	// the kind of error is recorded.
	ErrorText bool
	// Attributes are added to every metric, for example to tell apart two clients in the same process. Optional.
	Attributes []attribute.KeyValue
}

// Observer records traces and metrics. Create one with [New] and set it in rheo.Options. Several clients can share
// it. It is safe for concurrent use.
type Observer struct {
	options    Options // with defaults applied
	tracer     trace.Tracer
	meter      metric.Meter
	metrics    metrics
	attributes cache[labels, *labelOptions]
	templates  cache[spanKind, *spanTemplate]
}

var (
	_ observe.Observer = (*Observer)(nil)
	_ observe.Injector = (*Observer)(nil)
)

// New returns an observer. If the MeterProvider refuses a metric, the error goes to OpenTelemetry's error handler, and
// the other metrics still work.
func New(options *Options) *Observer {
	var o Options
	if options != nil {
		o = *options
		o.Attributes = slices.Clone(o.Attributes)
	}
	if o.TracerProvider == nil {
		o.TracerProvider = otel.GetTracerProvider()
	}
	if o.MeterProvider == nil {
		o.MeterProvider = otel.GetMeterProvider()
	}
	if o.Propagator == nil {
		o.Propagator = propagation.TraceContext{}
	}
	const scope = "github.com/rheo-go/rheo/rheootel"
	meter := o.MeterProvider.Meter(scope, metric.WithSchemaURL(semconv.SchemaURL))
	return &Observer{
		options: o,
		tracer:  o.TracerProvider.Tracer(scope, trace.WithSchemaURL(semconv.SchemaURL)),
		meter:   meter,
		metrics: newMetrics(meter),
	}
}

// Start implements [observe.Observer].
func (o *Observer) Start(ctx context.Context, operation observe.Operation) context.Context {
	switch {
	case operation.Name == observe.OperationHandle:
		return o.startHandlerSpan(ctx, operation)
	case isAppend(operation.Name):
		ctx, span := o.startSpan(ctx, kindOf(operation))
		setBatchSize(span, operation.Count)
		return ctx
	case isStoreCall(operation.Name) && o.options.StoreSpans:
		ctx, _ = o.startSpan(ctx, kindOf(operation))
	}
	return ctx
}

// End implements [observe.Observer].
func (o *Observer) End(ctx context.Context, operation observe.Operation, result observe.Result) {
	switch {
	case operation.Name == observe.OperationHandle:
		o.recordHandler(ctx, operation, result)
		o.endHandlerSpan(trace.SpanFromContext(ctx), operation, result)
	case isAppend(operation.Name):
		o.recordAppend(ctx, operation, result)
		o.endSpan(trace.SpanFromContext(ctx), result.Reason, result.Err)
	case isStoreCall(operation.Name):
		o.recordStoreCall(ctx, operation, result)
		if o.options.StoreSpans {
			span := trace.SpanFromContext(ctx)
			setBatchSize(span, result.Count)
			o.endSpan(span, result.Reason, result.Err)
		}
	}
}

func isAppend(operation string) bool {
	return operation == observe.OperationAppend || operation == observe.OperationAppendTx
}

func isStoreCall(operation string) bool { return strings.HasPrefix(operation, "store.") }

// Inject implements [observe.Injector]. It returns the metadata that carries the append's trace to the handlers.
func (o *Observer) Inject(ctx context.Context) map[string]string {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return nil
	}
	metadata := make(propagation.MapCarrier, 1)
	o.options.Propagator.Inject(ctx, metadata)
	return metadata
}
