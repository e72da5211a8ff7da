package comparison

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// The server passes what a filter does not select, so a difference from Go would lose events without a sign.
func TestServerJudgesFiltersLikeGo(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	ctx := t.Context()
	random := rand.New(rand.NewPCG(5, 5))
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	events := newVariedEvents(random, start)
	stores := []rheo.Store{newPostgres(t, nil), memstore.New(nil)}
	for _, s := range stores {
		orders, err := rheo.New(s, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 1})
		failOn(t, err)
		failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone})))
		failOn(t, errorOf(orders.Append(ctx, events...)))
	}
	selective := 0
	for range 400 {
		where := []store.Predicate{newPredicate(random, start)}
		if random.IntN(4) == 0 {
			where = append(where, newPredicate(random, start))
		}
		got := fetchSelected(t, stores[0], where)
		want := fetchSelected(t, stores[1], where)
		if !slices.Equal(got, want) {
			t.Fatalf("%v selects %v, want %v", where, got, want)
		}
		if len(got) > 0 && len(got) < len(events) {
			selective++
		}
	}
	if selective < 100 {
		t.Errorf("only %d filters have selected some events and not others", selective)
	}
}

func fetchSelected(t *testing.T, s rheo.Store, where []store.Predicate) (ids []string) {
	t.Helper()
	failOn(t, s.Seek(t.Context(), "orders", "g", []int64{0}))
	deliveries, _, err := s.Fetch(t.Context(), store.FetchRequest{Stream: "orders", Group: "g", Max: 1000, LeaseDuration: time.Hour, Where: where})
	failOn(t, err)
	for _, d := range deliveries {
		ids = append(ids, d.ID)
	}
	return ids
}

var (
	variedTexts   = []string{"", "a", "A", "b", "é", "z", "1", "true", "\U0001F600", "\uFFFD"}
	variedNumbers = []string{"0", "-0.0", "1", "1.0", "1e0", "2", "10", "-1.5", "9007199254740993", "9007199254740992"}
)

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func newVariedEvents(random *rand.Rand, start time.Time) []rheo.Event {
	events := make([]rheo.Event, 60)
	for i := range events {
		value := pick(random, string(rheo.JSON(pick(random, variedTexts...))), pick(random, variedNumbers...), pick(random, "null", "true", "false", "{}", "[1]"))
		events[i] = rheo.Event{
			ID: fmt.Sprint(i + 1), Key: pick(random, variedTexts...), Type: pick(random, variedTexts...),
			Timestamp: start.Add(time.Duration(random.IntN(4)) * time.Microsecond),
			Metadata:  map[string]string{pick(random, "a", "b"): pick(random, variedTexts...)},
			Payload:   fmt.Appendf(nil, pick(random, `%s`, `{"a": %s}`, `{"a": [%s]}`, `{"a": {"0": %s}}`, `[%s]`), value),
		}
	}
	return events
}

func newPredicate(random *rand.Rand, start time.Time) store.Predicate {
	p := store.Predicate{
		Field: pick(random, "id", "key", "type", "sequence", "timestamp", "metadata", "payload", "payload", "payload"),
		Op:    pick(random, "=", "!=", "<", "<=", ">", ">=", "in", "exists"),
	}
	switch p.Field {
	case "metadata":
		p.Path = []string{"a"}
	case "payload":
		p.Path = pick(random, nil, []string{"a"}, []string{"a", "0"}, []string{"0"}, []string{"a", "-1"})
	}
	for range map[string]int{"=": 1, "!=": 1, "<": 1, "<=": 1, ">": 1, ">=": 1, "in": 3}[p.Op] {
		text := pick(random, variedTexts...)
		number := json.Number(pick(random, variedNumbers...))
		switch p.Field {
		case "timestamp":
			p.Values = append(p.Values, start.Add(time.Duration(random.IntN(8))*time.Microsecond/2))
		case "sequence":
			p.Values = append(p.Values, number)
		case "payload":
			p.Values = append(p.Values, pick[any](random, text, number, number, nil, true))
		default:
			p.Values = append(p.Values, text)
		}
	}
	return p
}
