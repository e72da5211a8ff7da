package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/memstore"
)

type (
	saleV1 struct {
		Euros int `json:"euros"`
	}
	saleV2 struct {
		Cents int `json:"cents"`
	}
	sale struct {
		Cents    int    `json:"cents"`
		Currency string `json:"currency"`
	}
)

var (
	soldV1 = rheo.NewType[saleV1]("sold")
	soldV2 = rheo.NewType[saleV2]("sold.v2", rheo.Upgrade(soldV1, func(old saleV1) (saleV2, error) {
		if old.Euros < 0 {
			return saleV2{}, errors.New("negative")
		}
		return saleV2{Cents: 100 * old.Euros}, nil
	}))
	sold = rheo.NewType[sale]("sold.v3", rheo.Upgrade(soldV2, func(old saleV2) (sale, error) {
		return sale{Cents: old.Cents, Currency: "EUR"}, nil
	}))
)

func expectText(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}
}

func streamWith(tb testing.TB, events ...rheo.Event) *rheo.Stream {
	tb.Helper()
	stream := rheotest.New(tb, "sales").Stream("sales")
	for i := range events {
		events[i].ID = fmt.Sprint("e", i+1)
	}
	if _, err := stream.Append(tb.Context(), events...); err != nil {
		tb.Fatal(err)
	}
	return stream
}

func rawEvent(eventType, payload string) rheo.Event {
	return rheo.Event{Type: eventType, Payload: []byte(payload)}
}

// tellPayload is a handler whose result shows what it has got.
func tellPayload[T any](_ context.Context, _ *rheo.Delivery, payload T) error {
	return fmt.Errorf("got %T%v", payload, payload)
}

func TestTypeHandlesAllItsVersions(t *testing.T) {
	expectText(t, sold.Names(), "[sold.v3 sold.v2 sold]")
	for _, handler := range []rheo.Handler{
		rheo.Route(sold.Handle(tellPayload[sale])),
		rheo.Route(sold.HandleWith(rheo.HandleJSON(tellPayload[sale]))),
	} {
		for want, event := range map[string]rheo.Event{
			"got rheo_test.sale{1 USD}":   sold.New("k", sale{1, "USD"}),
			"got rheo_test.sale{2 EUR}":   soldV2.New("k", saleV2{2}),
			"got rheo_test.sale{300 EUR}": soldV1.New("k", saleV1{3}),
			`no handler for events of type "lost": run a version that handles it, or retire it with rheo.Ignore`: {Type: "lost"},

			`cannot decode the payload as rheo_test.sale: upgrade from "sold": negative`: soldV1.New("k", saleV1{-1}),
			"cannot decode the payload as rheo_test.sale: the payload is null":           {Type: "sold.v3"},
		} {
			expectText(t, rheotest.Handle(t, handler, event), "retry: "+want)
		}
	}
}

func TestRoute(t *testing.T) {
	tick := rheo.NewType[struct{}]("tick")
	optional := rheo.NewType[*sale]("optional")
	handler := rheo.Route(
		soldV1.Handle(tellPayload[saleV1]), sold.Handle(tellPayload[sale]),
		tick.Handle(tellPayload[struct{}]), optional.Handle(tellPayload[*sale]),
		rheo.OtherTypes(func(context.Context, *rheo.Delivery) error { return nil }),
	)
	expectText(t, rheotest.Handle(t, handler, soldV1.New("", saleV1{1})), "retry: got rheo_test.saleV1{1}")
	expectText(t, rheotest.Handle(t, handler, soldV2.New("", saleV2{1})), "retry: got rheo_test.sale{1 EUR}")
	expectText(t, rheotest.Handle(t, handler, rheo.Event{Type: "tick"}), "retry: got struct {}{}")
	expectText(t, rheotest.Handle(t, handler, optional.New("", nil)), "retry: got *rheo_test.sale<nil>")
	expectText(t, rheotest.Handle(t, handler, rheo.Event{Type: "lost"}), "acknowledge")

	twice := rheo.Route(sold.Handle(tellPayload[sale]), sold.Handle(tellPayload[sale]))
	expectText(t, rheotest.Handle(t, twice, soldV1.New("", saleV1{})), `retry: invalid: Route has two handlers for events of type "sold"`)
	mixedUp := rheo.Route(sold.HandleWith(rheo.HandleJSON(tellPayload[saleV2])))
	expectText(t, rheotest.Handle(t, mixedUp, sold.New("", sale{})),
		"retry: invalid: handler takes a rheo_test.saleV2, but the type of the event has a rheo_test.sale")
}

func TestTypeWithScheduleAndFilter(t *testing.T) {
	client := rheotest.New(t, "sales")
	stream := client.Stream("sales")
	group, err := stream.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Filter: rheo.Filter{Types: sold.Names()}, MaxAttempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	later := time.Now().Add(time.Hour)
	_, err = stream.Schedule(t.Context(), rheo.ScheduledEvent{At: later, Event: soldV1.New("k", saleV1{1})}, rheo.ScheduledEvent{At: later})
	if err != nil {
		t.Fatal(err)
	}
	rheotest.Advance(t, client, time.Hour)
	expectText(t, rheotest.Consume(t, group, rheo.Route(sold.Handle(tellPayload[sale]))), "[retry: got rheo_test.sale{100 EUR}]")
	expectText(t, rheotest.Payloads(t, stream, sold), "[{100 EUR}]")
}

func TestBadTypes(t *testing.T) {
	stream := streamWith(t)
	same := func(s sale) (sale, error) { return s, nil }
	for want, bad := range map[string]*rheo.Type[sale]{
		"name has 0 bytes":           rheo.NewType[sale](""),
		"use OtherTypes":             rheo.NewType[sale]("*"),
		`"sold" is used twice`:       rheo.NewType("sold", rheo.Upgrade(sold, same)),
		"Upgrade needs a type":       rheo.NewType("a", rheo.Upgrade(nil, same)),
		"Codec needs two functions":  rheo.NewType("a", rheo.Codec[sale](nil, nil)),
		`type "": invalid: name has`: rheo.NewType("a", rheo.Upgrade(rheo.NewType[sale](""), same)),
	} {
		event := rawEvent(bad.Name(), "{}")
		_, appendErr := stream.Append(t.Context(), bad.New("k", sale{}))
		_, decodeErr := bad.Decode(event)
		_, checkErr := bad.Check(t.Context(), stream)
		handleErr := rheo.Route(bad.Handle(tellPayload[sale]))(t.Context(), &rheo.Delivery{Event: event})
		for _, err := range []error{appendErr, decodeErr, checkErr, handleErr} {
			if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
	_, encodeErr := stream.Append(t.Context(), rheo.NewType[float64]("a").New("k", math.NaN()))
	_, typeErr := sold.Decode(rawEvent("lost", "{}"))
	_, payloadErr := sold.Decode(rawEvent("sold", "[]"))
	for want, err := range map[string]error{"cannot be encoded": encodeErr, `has the type "lost"`: typeErr, "cannot decode": payloadErr} {
		if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := sold.Check(t.Context(), rheotest.New(t).Stream("missing")); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("Check of a missing stream: %v", err)
	}
}

func BenchmarkTypedHandler(b *testing.B) {
	handle := func(context.Context, *rheo.Delivery, sale) error { return nil }
	d := &rheo.Delivery{Event: sold.New("k", sale{Cents: 1299, Currency: "EUR"})}
	run := func(name string, handler rheo.Handler) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			ctx := b.Context()
			for b.Loop() {
				if err := handler(ctx, d); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("HandleJSON", rheo.HandleJSON(handle))
	run("Route", rheo.Route(sold.Handle(handle)))
}

var (
	bookedV1 = rheo.NewType[int]("booked")
	bookedV2 = rheo.NewType("booked.v2", rheo.Upgrade(bookedV1, keepNumber))
	bookedV3 = rheo.NewType("booked.v3", rheo.Upgrade(bookedV2, keepNumber))
	attended = rheo.NewType[int]("attended")
)

func keepNumber(n int) (int, error) { return n, nil }

func ignoreNumber(context.Context, *rheo.Delivery, int) error { return nil }

func TestFilterForListsEachVersionOnce(t *testing.T) {
	t.Parallel()
	filter := rheo.FilterFor(bookedV3.Handle(ignoreNumber), attended.Handle(ignoreNumber), bookedV2.Handle(ignoreNumber))
	if want := []string{"attended", "booked", "booked.v2", "booked.v3"}; !slices.Equal(filter.Types, want) {
		t.Errorf("the filter has the types %q, want %q", filter.Types, want)
	}
}

func TestFilterForSurvivesRestartOfOldVersion(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, tt := range map[string]struct {
		added    rheo.TypeHandler
		revision int
		want     []string
	}{
		"new type":           {attended.Handle(ignoreNumber), 2, []string{"attended", "booked"}},
		"forgotten revision": {attended.Handle(ignoreNumber), 1, []string{"attended", "booked"}},
		"new version":        {bookedV3.Handle(ignoreNumber), 2, []string{"booked", "booked.v2"}},
		"other types":        {rheo.OtherTypes(rheo.HandleJSON(ignoreNumber)), 2, []string{"attended", "booked", "booked.v2"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := &rollout{t: t, store: memstore.New(nil)}
				oldConfig := rheo.GroupConfig{Ordering: rheo.OrderingNone, Filter: rheo.FilterFor(bookedV1.Handle(ignoreNumber)), Revision: 1}
				newConfig := rheo.GroupConfig{Filter: rheo.FilterFor(bookedV1.Handle(ignoreNumber), tt.added), Revision: tt.revision}
				r.ensure(oldConfig, rheo.Options{})
				deployed := r.ensure(newConfig, rheo.Options{})

				// The old version restarts, and is alone when the new events arrive.
				stopOld := r.start("consumer", r.ensure(oldConfig, rheo.Options{}), oldConfig.Filter)
				orders := rheo.New(r.store, nil).Stream("orders")
				r.must(orders.Append(t.Context(), attended.New("a", 1), bookedV1.New("b", 2), bookedV2.New("c", 3)))
				time.Sleep(time.Minute)
				stopOld()

				r.start("consumer", deployed, newConfig.Filter)
				r.await(deployed, time.Hour)
				var handled []string
				for _, event := range r.listHandled() {
					handled = append(handled, event.Type)
				}
				slices.Sort(handled)
				if !slices.Equal(handled, tt.want) {
					t.Errorf("handled %q, want %q", handled, tt.want)
				}
			})
		})
	}
}
