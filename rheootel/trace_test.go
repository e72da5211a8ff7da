package rheootel_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/rheootel"
)

func acknowledge(context.Context, *rheo.Delivery) error { return nil }

// An append in one process and its handler in another are one trace. The processes share only the store.
func TestOneTraceAcrossProcesses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := newStore()
		shop, billing := newProcess(t, store, rheootel.Options{}), newProcess(t, store, rheootel.Options{})
		shop.createGroup(rheo.GroupConfig{})

		ctx, request := sdktrace.NewTracerProvider().Tracer("shop").Start(t.Context(), "POST /orders")
		shop.append(ctx, "order-1")
		request.End()
		var within trace.SpanContext
		billing.consume(func(ctx context.Context, _ *rheo.Delivery) error {
			within = trace.SpanContextFromContext(ctx)
			return nil
		}, nil)

		appended, handled := shop.span("append orders"), billing.span("handle orders")
		if want := request.SpanContext(); appended.Parent.SpanID() != want.SpanID() {
			t.Errorf("the parent of the append is %v, want the span of the request", appended.Parent.SpanID())
		}
		for _, s := range []trace.SpanContext{appended.SpanContext, handled.SpanContext} {
			if s.TraceID() != request.SpanContext().TraceID() {
				t.Errorf("trace %v, want %v, the trace of the request", s.TraceID(), request.SpanContext().TraceID())
			}
		}
		if handled.Parent.SpanID() != appended.SpanContext.SpanID() || !handled.Parent.IsRemote() {
			t.Errorf("the parent of the handler is %v, want the span of the append", handled.Parent)
		}
		if len(handled.Links) != 1 || handled.Links[0].SpanContext.SpanID() != appended.SpanContext.SpanID() {
			t.Errorf("the handler is linked to %v, want the span of the append", handled.Links)
		}
		if within.SpanID() != handled.SpanContext.SpanID() {
			t.Error("the context of the handler does not have its span")
		}
		expectAttributes(t, &appended, &handled)
	})
}

func expectAttributes(t *testing.T, appended, handled *tracetest.SpanStub) {
	t.Helper()
	if appended.SpanKind != trace.SpanKindProducer || handled.SpanKind != trace.SpanKindConsumer {
		t.Errorf("kinds %v and %v", appended.SpanKind, handled.SpanKind)
	}
	if diff := cmp.Diff(map[string]string{
		"messaging.system": "rheo", "messaging.operation.name": "append", "messaging.operation.type": "send",
		"messaging.destination.name": "orders",
	}, attributesOf(appended)); diff != "" {
		t.Errorf("attributes of the append: %s", diff)
	}
	if diff := cmp.Diff(map[string]string{
		"messaging.system": "rheo", "messaging.operation.name": "handle", "messaging.operation.type": "process",
		"messaging.destination.name": "orders", "messaging.consumer.group.name": "billing",
		"messaging.message.id": "order-1", "messaging.destination.partition.id": "0", "messaging.client.id": "worker-1",
		"rheo.event.sequence": "1", "rheo.event.type": "order.placed", "rheo.event.attempt": "1", "rheo.outcome": "acknowledge", "rheo.type": "_OTHER",
	}, attributesOf(handled)); diff != "" {
		t.Errorf("attributes of the handler: %s", diff)
	}
}

// If an append is not sampled, its handler is not sampled either. The handler still gets the trace, and can pass it on.
func TestUnsampledAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		unsampled := rheootel.New(&rheootel.Options{TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.NeverSample()))})
		ctx := unsampled.Start(t.Context(), observe.Operation{Name: observe.OperationAppend, Stream: "orders"})
		want := trace.SpanContextFromContext(ctx)
		_, err := p.orders.Append(t.Context(), rheo.Event{Metadata: unsampled.Inject(ctx)})
		p.must(err)
		var within trace.SpanContext
		p.consume(func(ctx context.Context, _ *rheo.Delivery) error {
			within = trace.SpanContextFromContext(ctx)
			return nil
		}, nil)
		if found := p.listSpans("handle orders"); len(found) != 0 {
			t.Errorf("%d spans of handlers, want none", len(found))
		}
		if within.TraceID() != want.TraceID() || within.SpanID() != want.SpanID() || within.IsSampled() {
			t.Errorf("the context of the handler has %v, want that of the append", within)
		}
	})
}

// With SeparateTraces, a handler has a trace of its own.
func TestSeparateTraces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{SeparateTraces: true})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "order-1")
		p.consume(acknowledge, nil)
		appended, handled := p.span("append orders"), p.span("handle orders")
		if handled.Parent.IsValid() || handled.SpanContext.TraceID() == appended.SpanContext.TraceID() {
			t.Errorf("the parent of the handler is %v", handled.Parent)
		}
		if len(handled.Links) != 1 || handled.Links[0].SpanContext.SpanID() != appended.SpanContext.SpanID() {
			t.Errorf("the handler is linked to %v, want the span of the append", handled.Links)
		}
	})
}

// If an event has no trace, one begins with its handler. The span in which Run was called is not part of it.
func TestHandlerWithoutTrace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := newStore()
		p := newProcess(t, store, rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		unobserved := rheo.New(store, nil).Stream("orders")
		for _, metadata := range []map[string]string{nil, {"tenant": "a"}, {"traceparent": "not a trace"}} {
			_, err := unobserved.Append(t.Context(), rheo.Event{Metadata: metadata})
			p.must(err)
		}
		ctx, startup := sdktrace.NewTracerProvider().Tracer("shop").Start(t.Context(), "startup")
		defer startup.End()
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		p.must(rheo.NewConsumer(p.billing, acknowledge, nil).Run(ctx))
		handled := p.listSpans("handle orders")
		if len(handled) != 3 {
			t.Fatalf("%d spans, want 3", len(handled))
		}
		for _, s := range handled {
			if s.Parent.IsValid() || len(s.Links) != 0 {
				t.Errorf("parent %v, links %v; want none", s.Parent, s.Links)
			}
		}
	})
}

// The handler of a batch has one span, with a link to the append of each event.
func TestBatchSpan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{MaxAttempts: 1})
		p.append(t.Context(), "order-1", "order-2")
		p.append(t.Context(), "order-3")
		p.run(rheo.NewBatchConsumer(p.billing, func(context.Context, []*rheo.Delivery) error {
			return rheo.BatchErrors{nil, rheo.Reject(errDeclined), nil}
		}, &rheo.ConsumerOptions{BatchSize: 3}))
		handled := p.span("handle orders")
		if handled.Parent.IsValid() {
			t.Errorf("the parent is %v, want none", handled.Parent)
		}
		appends := p.listSpans("append orders")
		var linked, want []trace.SpanID
		for _, l := range handled.Links {
			linked = append(linked, l.SpanContext.SpanID())
		}
		for _, i := range []int{0, 0, 1} {
			want = append(want, appends[i].SpanContext.SpanID())
		}
		if !slices.Equal(linked, want) {
			t.Errorf("links %v, want %v", linked, want)
		}
		got := attributesOf(&handled)
		for key, want := range map[string]string{
			"messaging.batch.message_count": "3", "rheo.outcome": "mixed", "error.type": "handler_error",
		} {
			if got[key] != want {
				t.Errorf("%s is %q, want %q", key, got[key], want)
			}
		}
		if got := attributesOf(&appends[0])["messaging.batch.message_count"]; got != "2" {
			t.Errorf("the batch of the append is %q, want 2", got)
		}
	})
}

// The span of a handler has its outcome. It has the text of the error only with ErrorText.
func TestHandlerOutcomes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			name               string
			handler            rheo.Handler
			outcome, errorType string
			text               string
		}{
			{name: "acknowledge", handler: acknowledge, outcome: "acknowledge"},
			{"reject", func(context.Context, *rheo.Delivery) error { return rheo.Reject(errDeclined) }, "reject", "handler_error", "card declined"},
			{"retry", func(context.Context, *rheo.Delivery) error { return errDeclined }, "retry", "handler_error", "card declined"},
			{"panic", func(context.Context, *rheo.Delivery) error { panic("card declined") }, "retry", "panic", "handler panicked: card declined"},
		} {
			for _, text := range []bool{false, true} {
				p := newProcess(t, newStore(), rheootel.Options{ErrorText: text})
				p.createGroup(rheo.GroupConfig{MaxAttempts: 1})
				p.append(t.Context(), "order-1")
				p.consume(test.handler, nil)
				s := p.span("handle orders")
				got := attributesOf(&s)
				if got["rheo.outcome"] != test.outcome || got["error.type"] != test.errorType {
					t.Errorf("%s: outcome %q, error.type %q", test.name, got["rheo.outcome"], got["error.type"])
				}
				description := test.errorType
				if text {
					description = test.text
				}
				if failed := s.Status.Code == codes.Error; failed != (test.errorType != "") || s.Status.Description != description {
					t.Errorf("%s, with text %t: status %v", test.name, text, s.Status)
				}
				if len(s.Events) > 0 && !text {
					t.Errorf("%s: events %v", test.name, s.Events)
				}
			}
		}
	})
}

// A released event has not failed, so its span has no error.
func TestReleaseSpan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "order-1")
		released := false
		p.consume(func(context.Context, *rheo.Delivery) error {
			if released {
				return nil
			}
			released = true
			return rheo.Release(time.Second)
		}, nil)
		handled := p.listSpans("handle orders")
		if len(handled) != 2 {
			t.Fatalf("%d spans, want 2", len(handled))
		}
		if got := attributesOf(&handled[0]); got["rheo.outcome"] != "release" || handled[0].Status.Code == codes.Error {
			t.Errorf("status %v, attributes %v", handled[0].Status, got)
		}
	})
}

// If a lease was lost, the span of the handler says that its work does not count.
func TestLostLeaseSpan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "order-1")
		isSecond := false
		p.consume(func(ctx context.Context, _ *rheo.Delivery) error {
			if isSecond {
				return nil
			}
			isSecond = true
			p.must(p.billing.Seek(t.Context(), rheo.Beginning))
			<-ctx.Done()
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1})
		handled := p.listSpans("handle orders")
		if len(handled) != 2 {
			t.Fatalf("%d spans, want 2", len(handled))
		}
		if got := attributesOf(&handled[0]); got["rheo.outcome"] != "lost" || got["error.type"] != "stale_lease" {
			t.Errorf("the attributes of the first handler: %v", got)
		}
	})
}

// The span of a failed append has the kind of its error.
func TestFailedAppendSpan(t *testing.T) {
	t.Parallel()
	p := newProcess(t, newStore(), rheootel.Options{})
	if _, err := p.client.Stream("nowhere").Append(t.Context(), rheo.Event{}); !errors.Is(err, rheo.ErrNotFound) {
		t.Fatal(err)
	}
	s := p.span("append nowhere")
	if s.Status.Code != codes.Error || attributesOf(&s)["error.type"] != "not_found" {
		t.Errorf("status %v, attributes %v", s.Status, attributesOf(&s))
	}
}

// With StoreSpans, each call to the store has a span. That of an append lies within the span of Append.
func TestStoreSpans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{StoreSpans: true})
		p.createGroup(rheo.GroupConfig{})
		p.append(t.Context(), "order-1")
		p.consume(acknowledge, nil)
		stored, appended := p.span("store.append orders"), p.span("append orders")
		if stored.Parent.SpanID() != appended.SpanContext.SpanID() || stored.SpanKind != trace.SpanKindClient {
			t.Errorf("%v span with the parent %v", stored.SpanKind, stored.Parent.SpanID())
		}
		settled := p.span("store.settle orders")
		if got := attributesOf(&settled); got["messaging.operation.type"] != "settle" || got["messaging.consumer.group.name"] != "billing" {
			t.Errorf("attributes of a settle: %v", got)
		}
		if len(p.listSpans("store.fetch orders")) == 0 {
			t.Error("no span of a fetch")
		}
	})
}

// Without StoreSpans, a call to the store does not end the span of its caller.
func TestSpanOfCaller(t *testing.T) {
	t.Parallel()
	p := newProcess(t, newStore(), rheootel.Options{})
	ctx, request := sdktrace.NewTracerProvider().Tracer("shop").Start(t.Context(), "GET /orders")
	defer request.End()
	_, err := p.client.Streams(ctx)
	p.must(err)
	if !request.IsRecording() {
		t.Error("the span of the request has ended")
	}
}

// Keys and payloads are in no span and no metric. IDs of events are in no metric.
func TestNothingConfidential(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newProcess(t, newStore(), rheootel.Options{StoreSpans: true, ErrorText: true})
		p.createGroup(rheo.GroupConfig{MaxAttempts: 1})
		p.append(t.Context(), "order-1")
		p.consume(func(context.Context, *rheo.Delivery) error { return errDeclined }, nil)
		for _, s := range p.spans.GetSpans() {
			for key, value := range attributesOf(&s) {
				if strings.Contains(value, "secret") {
					t.Errorf("span %q has %s = %q", s.Name, key, value)
				}
			}
		}
		metrics, err := p.collect()
		p.must(err)
		for name, points := range metrics {
			for attributes := range points {
				if strings.Contains(attributes, "secret") || strings.Contains(attributes, "order-1") {
					t.Errorf("%s has the attributes %s", name, attributes)
				}
			}
		}
	})
}
