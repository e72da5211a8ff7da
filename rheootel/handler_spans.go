package rheootel

import (
	"context"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/rheo-go/rheo/observe"
)

// An event is often appended by one process and handled by another. Its metadata carries the trace context, so that the
// handler's span can continue the trace:
//
//	POST /orders
//	└─ the append      writes traceparent into the event
//	   └─ the handler  reads it, in another process

// eventTypeKey is the type as stored, which may have too many values for a metric.
const eventTypeKey = attribute.Key("rheo.event.type")

// startHandlerSpan starts the span for a handler call. Any span that ctx inherited from Run is ignored as a parent,
// because it didn't cause the event.
func (o *Observer) startHandlerSpan(ctx context.Context, operation observe.Operation) context.Context {
	if len(operation.Events) != 1 {
		return o.startBatchSpan(ctx, operation)
	}
	event := &operation.Events[0]
	inTrace, appended := o.extractAppend(ctx, event)
	var span trace.Span
	switch {
	case !appended.IsValid():
		ctx, span = o.startTrace(ctx, kindOf(operation))
	case o.options.SeparateTraces:
		ctx, span = o.startTrace(inTrace, kindOf(operation), trace.Link{SpanContext: appended})
	case !appended.IsSampled():
		return inTrace // propagate the decision not to sample to whatever the handler calls
	default:
		ctx, span = o.startSpan(inTrace, kindOf(operation))
		if span.IsRecording() {
			span.AddLink(trace.Link{SpanContext: appended}) // the conventions ask for a link even if there is a parent
		}
	}
	if span.IsRecording() {
		span.SetAttributes(append(describeEvent(event), semconv.MessagingClientID(operation.Consumer))...)
	}
	return ctx
}

// startBatchSpan starts a new trace with a link to each event's append, because a span can have only one parent.
func (o *Observer) startBatchSpan(ctx context.Context, operation observe.Operation) context.Context {
	links := make([]trace.Link, 0, len(operation.Events))
	for i := range operation.Events {
		event := &operation.Events[i]
		if _, appended := o.extractAppend(ctx, event); appended.IsValid() {
			links = append(links, trace.Link{SpanContext: appended, Attributes: describeEvent(event)})
		}
	}
	ctx, span := o.startTrace(ctx, kindOf(operation), links...)
	if span.IsRecording() {
		span.SetAttributes(semconv.MessagingClientID(operation.Consumer), semconv.MessagingBatchMessageCount(len(operation.Events)))
		if eventType := findSharedType(operation.Events); eventType != "" {
			span.SetAttributes(eventTypeKey.String(eventType))
		}
	}
	return ctx
}

// findSharedType returns "" unless all events have the same type.
func findSharedType(events []observe.Event) (shared string) {
	for i := range events {
		shared = events[i].Type
		if shared != events[0].Type {
			return ""
		}
	}
	return shared
}

// extractAppend returns the append's span context from the event's metadata, and a context that carries it.
func (o *Observer) extractAppend(ctx context.Context, event *observe.Event) (context.Context, trace.SpanContext) {
	if len(event.Metadata) == 0 {
		return ctx, trace.SpanContext{}
	}
	// Clear the current span, which would otherwise be returned if the metadata has no trace context.
	if trace.SpanContextFromContext(ctx).IsValid() {
		ctx = trace.ContextWithSpanContext(ctx, trace.SpanContext{})
	}
	ctx = o.options.Propagator.Extract(ctx, propagation.MapCarrier(event.Metadata))
	return ctx, trace.SpanContextFromContext(ctx)
}

func describeEvent(event *observe.Event) []attribute.KeyValue {
	return append(make([]attribute.KeyValue, 0, 8), // leave room for the callers' attributes
		semconv.MessagingMessageID(event.ID),
		semconv.MessagingDestinationPartitionID(strconv.Itoa(event.Partition)),
		attribute.Int64("rheo.event.sequence", event.Sequence),
		eventTypeKey.String(event.Type),
		attribute.Int("rheo.event.attempt", event.Attempt))
}

// endHandlerSpan adds the routed type, which isn't known when the span starts. The conventions let a messaging system
// have its own format for span names, provided that their cardinality is low.
func (o *Observer) endHandlerSpan(span trace.Span, operation observe.Operation, result observe.Result) {
	if span.IsRecording() {
		span.SetAttributes(outcomeKey.String(combineOutcomes(result.Outcomes)), typeKey.String(result.RoutedType))
		if result.RoutedType != observe.OtherType && result.RoutedType != observe.MixedTypes {
			span.SetName(operation.Name + " " + operation.Stream + " " + result.RoutedType)
		}
	}
	o.endSpan(span, handlerErrorType(result), result.Err)
}

// handlerErrorType returns the span's error type, or "" if the handler didn't fail. Releasing an event isn't a failure.
func handlerErrorType(result observe.Result) string {
	if result.Reason == "panic" {
		return "panic"
	}
	for _, outcome := range result.Outcomes {
		switch outcome {
		case "":
			return "stale_lease"
		case "retry", "reject":
			return "handler_error"
		}
	}
	return ""
}
