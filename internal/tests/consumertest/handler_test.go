package consumertest

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

type placed struct {
	Total int64 `json:"total"`
}

// handle returns the result of a handler for an event.
func handle(t *testing.T, handler rheo.Handler, eventType, payload string) error {
	t.Helper()
	return handler(t.Context(), &rheo.Delivery{Event: rheo.Event{Type: eventType, Payload: json.RawMessage(payload)}})
}

// HandleJSON returns what the handler returns, and does not call it with a payload that does not fit.
func TestHandleJSON(t *testing.T) {
	t.Parallel()
	var got []int64
	handler := rheo.HandleJSON(func(_ context.Context, _ *rheo.Delivery, p placed) error {
		got = append(got, p.Total)
		return errHandler
	})
	big := `{"total": 9223372036854775807}`
	for payload, want := range map[string]error{big: errHandler, "null": errHandler, `"text"`: nil, "": nil} {
		err := handle(t, handler, "", payload)
		if want != nil && !errors.Is(err, want) || want == nil && (err == nil || errors.Is(err, errHandler)) {
			t.Errorf("%q: %v", payload, err)
		}
	}
	expectEqual(t, "decoded", slices.Sorted(slices.Values(got)), []int64{0, 1<<63 - 1})
	pointer := rheo.HandleJSON(func(_ context.Context, _ *rheo.Delivery, p *placed) error {
		if p != nil {
			t.Errorf("null was decoded to %+v", p)
		}
		return nil
	})
	if err := handle(t, pointer, "", "null"); err != nil {
		t.Error(err)
	}
}

// An event that this version of the program does not understand is retried for about 8 minutes. Then it becomes a dead letter,
// with what is wrong as the reason.
func TestUnknownEventsBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	decode := rheo.HandleJSON(func(_ context.Context, d *rheo.Delivery, p placed) error {
		if d.ID != "good" || p.Total != 7 {
			return errors.New("unexpected call")
		}
		return nil
	})
	withGroup(t, func(b *testbed) {
		for id, event := range map[string]rheo.Event{
			"good": {Type: "placed", Payload: json.RawMessage(`{"total": 7, "more": 1}`)},
			"text": {Type: "placed", Payload: json.RawMessage(`{"total": "7"}`)},
			"list": {Type: "placed", Payload: json.RawMessage(`[]`)},
			"type": {Type: "strange"},
		} {
			event.ID = id
			_, err := b.direct.Stream().Append(b.t.Context(), event)
			b.must(err)
		}
		seen := newCalls()
		run := b.start(seen.of(rheo.HandleTypes(map[string]rheo.Handler{"placed": decode})), nil)
		b.pass(5 * time.Minute)
		expectEqual(b.t, "dead letters after 5 minutes", b.deadLetters(), nil)
		b.pass(5 * time.Minute)
		run.stop()
		dead := sorted(b.deadLetters())
		if len(dead) != 3 || !strings.HasPrefix(dead[0], "list: cannot decode the payload as consumertest.placed: json:") ||
			!strings.Contains(dead[1], "Go struct field placed.total") ||
			dead[2] != `type: no handler for events of type "strange": run a version that handles it, or retire it with rheo.Ignore` {
			b.t.Errorf("dead letters %v", dead)
		}
		if n := len(seen.list()); n != 1+3*10 {
			b.t.Errorf("%d attempts", n)
		}
		b.expectLag(0)
	})
}

// HandleTypes chooses the handler by the type. The handler for "*" gets all other types.
func TestHandleTypes(t *testing.T) {
	t.Parallel()
	errOther := errors.New("other")
	returning := func(err error) rheo.Handler {
		return func(context.Context, *rheo.Delivery) error { return err }
	}
	handlers := map[string]rheo.Handler{"a": returning(errHandler), "": returning(nil)}
	without := rheo.HandleTypes(handlers)
	handlers["*"] = returning(errOther)
	with := rheo.HandleTypes(handlers)
	clear(handlers) // does not matter any more
	for eventType, want := range map[string]error{"a": errHandler, "": nil, "b": errOther, "A": errOther} {
		if err := handle(t, with, eventType, "{}"); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", eventType, err, want)
		}
		err := handle(t, without, eventType, "{}")
		if errors.Is(want, errOther) {
			if err == nil || !strings.Contains(err.Error(), "no handler for events of type") {
				t.Errorf("without a handler for %q: %v", eventType, err)
			}
		} else if !errors.Is(err, want) {
			t.Errorf("without a handler for other types, %q: %v", eventType, err)
		}
	}
}
