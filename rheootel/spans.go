package rheootel

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/rheo-go/rheo/observe"
)

// Spans follow OpenTelemetry's messaging conventions, so that tools display them like those of any other queue.
// handler_spans.go connects a handler's span to its append.

// spanKind is the cache key for a spanTemplate.
type spanKind struct{ operation, stream, group string }

func kindOf(operation observe.Operation) spanKind {
	return spanKind{operation: operation.Name, stream: operation.Stream, group: operation.Group}
}

// spanTemplate holds the name and options for all spans of one kind. It is cached so that spans that aren't sampled
// cost little.
type spanTemplate struct {
	name        string
	options     []trace.SpanStartOption
	rootOptions []trace.SpanStartOption // for the first span of a trace
}

// startSpan passes the kind's attributes at the start of the span, so that a sampler can use them.
func (o *Observer) startSpan(ctx context.Context, kind spanKind) (context.Context, trace.Span) {
	template := o.templates.get(kind, newSpanTemplate)
	return o.tracer.Start(ctx, template.name, template.options...)
}

func (o *Observer) startTrace(ctx context.Context, kind spanKind, links ...trace.Link) (context.Context, trace.Span) {
	template := o.templates.get(kind, newSpanTemplate)
	options := template.rootOptions
	if len(links) > 0 {
		options = append(slices.Clip(options), trace.WithLinks(links...))
	}
	return o.tracer.Start(ctx, template.name, options...)
}

func newSpanTemplate(kind spanKind) *spanTemplate {
	name := kind.operation
	attributes := []attribute.KeyValue{semconv.MessagingSystemKey.String("rheo"), semconv.MessagingOperationName(kind.operation)}
	if kind.stream != "" {
		name += " " + kind.stream
		attributes = append(attributes, semconv.MessagingDestinationName(kind.stream))
	}
	if kind.group != "" {
		attributes = append(attributes, semconv.MessagingConsumerGroupName(kind.group))
	}
	role := trace.SpanKindClient
	switch kind.operation {
	case observe.OperationAppend, observe.OperationAppendTx:
		role = trace.SpanKindProducer
		attributes = append(attributes, semconv.MessagingOperationTypeSend)
	case observe.OperationHandle:
		role = trace.SpanKindConsumer
		attributes = append(attributes, semconv.MessagingOperationTypeProcess)
	case "store.fetch":
		attributes = append(attributes, semconv.MessagingOperationTypeReceive)
	case "store.settle", "store.settle_tx":
		attributes = append(attributes, semconv.MessagingOperationTypeSettle)
	}
	options := []trace.SpanStartOption{trace.WithSpanKind(role), trace.WithAttributes(attributes...)}
	return &spanTemplate{name: name, options: options, rootOptions: append(slices.Clip(options), trace.WithNewRoot())}
}

// setBatchSize records the number of events in a batch. The conventions forbid this attribute for a single event.
func setBatchSize(span trace.Span, events int) {
	if events > 1 && span.IsRecording() {
		span.SetAttributes(semconv.MessagingBatchMessageCount(events))
	}
}

// endSpan ends a span, and marks it as failed unless errorType is empty.
func (o *Observer) endSpan(span trace.Span, errorType string, err error) {
	if errorType != "" && span.IsRecording() {
		description := errorType
		if o.options.ErrorText && err != nil {
			span.RecordError(err)
			description = err.Error()
		}
		span.SetAttributes(semconv.ErrorTypeKey.String(errorType))
		span.SetStatus(codes.Error, description)
	}
	span.End()
}
