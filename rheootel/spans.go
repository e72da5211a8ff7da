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

// This file starts and ends spans with the names and attributes that OpenTelemetry's conventions for messaging ask for,
// so that tools show them like those of any other queue. handler_spans.go connects the span of a handler to its append.

// spanKind is what many spans have in common.
type spanKind struct{ operation, stream, group string }

func kindOf(operation observe.Operation) spanKind {
	return spanKind{operation: operation.Name, stream: operation.Stream, group: operation.Group}
}

// spanTemplate has the name and the options of all spans of a kind. It is made once, because most spans may never be sampled.
type spanTemplate struct {
	name        string
	options     []trace.SpanStartOption
	rootOptions []trace.SpanStartOption // for the first span of a trace
}

// startSpan starts a span with the attributes of its kind, so that a sampler can use them.
func (o *Observer) startSpan(ctx context.Context, kind spanKind) (context.Context, trace.Span) {
	template := o.templates.get(kind, newSpanTemplate)
	return o.tracer.Start(ctx, template.name, template.options...)
}

// startTrace starts the first span of a new trace.
func (o *Observer) startTrace(ctx context.Context, kind spanKind, links ...trace.Link) (context.Context, trace.Span) {
	template := o.templates.get(kind, newSpanTemplate)
	options := template.rootOptions
	if len(links) > 0 {
		options = append(slices.Clip(options), trace.WithLinks(links...))
	}
	return o.tracer.Start(ctx, template.name, options...)
}

// newSpanTemplate follows OpenTelemetry's conventions for messaging.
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

// setBatchSize sets the number of events. The conventions forbid it for a single one.
func setBatchSize(span trace.Span, events int) {
	if events > 1 && span.IsRecording() {
		span.SetAttributes(semconv.MessagingBatchMessageCount(events))
	}
}

// endSpan ends a span. ErrorType is a short name for the kind of error, or empty if all went well.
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
