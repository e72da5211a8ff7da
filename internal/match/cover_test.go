package match_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

func onTotal(op string, values ...any) store.Predicate {
	return store.Predicate{Field: "payload", Path: []string{"total"}, Op: op, Values: values}
}

func TestCovers(t *testing.T) {
	t.Parallel()
	one, two := json.Number("1"), json.Number("2")
	for _, c := range []struct{ wide, narrow []store.Predicate }{
		{nil, []store.Predicate{onTotal("exists")}},
		{[]store.Predicate{{Field: "sequence", Op: ">", Values: []any{json.Number("0")}}}, nil},
		{[]store.Predicate{onTotal("in", two, one)}, []store.Predicate{onTotal("=", json.Number("1.0"))}},
		{[]store.Predicate{onTotal(">", one)}, []store.Predicate{onTotal("!=", "a"), onTotal(">=", two)}},
		{[]store.Predicate{onTotal("<=", two)}, []store.Predicate{onTotal("<", two)}},
	} {
		if !match.Covers(c.wide, c.narrow) || match.Covers(c.narrow, c.wide) && len(c.narrow) > 0 {
			t.Errorf("%v must cover %v, and not the reverse", c.wide, c.narrow)
		}
	}
}

// If Covers says yes, no event meets only the narrow filter.
func TestCoversIsNeverWrong(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	values := []any{json.Number("0"), json.Number("1"), json.Number("2"), "", "a"}
	newFilter := func() (where []store.Predicate) {
		for range 1 + random.IntN(2) {
			p := onTotal([]string{"=", "!=", ">", ">=", "<", "<=", "in", "exists"}[random.IntN(8)], values[random.IntN(len(values))])
			if p.Op == "in" {
				p.Values = append(p.Values, values[random.IntN(len(values))])
			}
			if field := []string{"payload", "key", "sequence"}[random.IntN(3)]; field != p.Field {
				p.Field = field
				p.Path = nil
			}
			where = append(where, p)
		}
		return where
	}
	var events []match.Event
	for _, total := range []string{"-1", "0", "0.5", "1", "1.5", "2", "3", `""`, `"a"`, `"b"`, "null"} {
		for i, key := range []string{"", "a", "b"} {
			events = append(events, match.Event{Key: key, Sequence: int64(i + 1), Payload: fmt.Appendf(nil, `{"total":%s}`, total)})
			events = append(events, match.Event{Key: key, Sequence: int64(3 - i), Payload: []byte("{}")})
		}
	}
	for range 20_000 {
		wide, narrow := newFilter(), newFilter()
		if !match.Covers(wide, narrow) {
			continue
		}
		for i := range events {
			if match.All(narrow, &events[i]) && !match.All(wide, &events[i]) {
				t.Fatalf("%v does not cover %v: see %+v", wide, narrow, events[i])
			}
		}
	}
}
