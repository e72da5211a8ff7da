package storetest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// This file is an independent reference implementation of queries, which evaluates one event at a time on decoded JSON.
// It deliberately shares no code with package storequery, which the stores may use.

type queryField struct {
	name  string
	value func(*rheo.Event) (value any, exists bool)
}

func payloadField(name string, path ...string) queryField {
	return queryField{name, func(e *rheo.Event) (any, bool) {
		v, err := decodeJSON(e.Payload)
		if err != nil {
			return nil, false
		}
		for _, step := range path {
			switch node := v.(type) {
			case map[string]any:
				w, exists := node[step]
				if !exists {
					return nil, false
				}
				v = w
			case []any:
				i, err := strconv.Atoi(step)
				if err != nil || i < 0 || i >= len(node) {
					return nil, false
				}
				v = node[i]
			default:
				return nil, false
			}
		}
		return v, true
	}}
}

func eventField(name string, value func(*rheo.Event) any) queryField {
	return queryField{name, func(e *rheo.Event) (any, bool) { return value(e), true }}
}

func numberOf[T int | int64](n T) json.Number { return json.Number(fmt.Sprint(n)) }

var queryFields = []queryField{
	payloadField("payload.a", "a"), payloadField("payload.a.a", "a", "a"), payloadField("payload.b.0", "b", "0"),
	payloadField("payload.b.a", "b", "a"), payloadField(`payload.c\.c`, "c.c"), payloadField(`payload.b.c\.c`, "b", "c.c"), payloadField("payload"),
	eventField("id", func(e *rheo.Event) any { return e.ID }),
	eventField("partition", func(e *rheo.Event) any { return numberOf(e.Partition) }),
	eventField("sequence", func(e *rheo.Event) any { return numberOf(e.Sequence) }),
	{"metadata.m", func(e *rheo.Event) (any, bool) { v, exists := e.Metadata["m"]; return v, exists }},
}

// compareValues returns ok only for two strings or two numbers.
func compareValues(a, b any) (order int, ok bool) {
	switch a := a.(type) {
	case string:
		b, ok := b.(string)
		return strings.Compare(a, b), ok
	case json.Number:
		b, ok := b.(json.Number)
		if !ok {
			return 0, false
		}
		return compareNumbers(a, b), true
	}
	return 0, false
}

func equalsScalar(v, scalar any) bool {
	switch v.(type) {
	case map[string]any, []any:
		return false
	}
	return sameValue(v, scalar)
}

func (f queryField) isMetBy(e *rheo.Event, op string, value any) bool {
	v, exists := f.value(e)
	switch op {
	case "exists":
		return exists
	case "=":
		return exists && equalsScalar(v, value)
	case "!=":
		return !exists || !equalsScalar(v, value)
	case "in":
		return exists && slices.ContainsFunc(value.([]any), func(w any) bool { return equalsScalar(v, w) })
	}
	order, ok := compareValues(v, value)
	return exists && ok && map[string]bool{">": order > 0, ">=": order >= 0, "<": order < 0, "<=": order <= 0}[op]
}

// randomQuery pairs a filter with a reference predicate for each of its conditions.
type randomQuery struct {
	filter  rheo.Filter
	options rheo.QueryOptions
	meets   []func(*rheo.Event) bool
}

var randomOperators = []string{"=", "=", "!=", ">", ">=", "<", "<=", "in", "exists"}

func newScalar(rng *rand.Rand, withOrder bool) any {
	kinds := 4
	if withOrder {
		kinds = 2
	}
	switch rng.IntN(kinds) {
	case 0:
		return json.Number([]string{"0", "1", "1.0", "2", "-1", "0.5", "10", "9007199254740993"}[rng.IntN(8)])
	case 1:
		return []string{"", "1", "a", "b", "B", "0-5", "é"}[rng.IntN(7)]
	case 2:
		return rng.IntN(2) == 0
	default:
		return nil
	}
}

func (q *randomQuery) addCondition(f queryField, op string, value any) {
	q.filter.Where = append(q.filter.Where, rheo.Condition{Field: f.name, Op: op, Value: value})
	q.meets = append(q.meets, func(e *rheo.Event) bool { return f.isMetBy(e, op, value) })
}

func (q *randomQuery) addRandomCondition(rng *rand.Rand) {
	field := queryFields[rng.IntN(len(queryFields))]
	op := randomOperators[rng.IntN(len(randomOperators))]
	var value any
	switch op {
	case "exists":
	case "in":
		list := make([]any, rng.IntN(4))
		for i := range list {
			list[i] = newScalar(rng, false)
		}
		value = list
	default:
		value = newScalar(rng, op != "=" && op != "!=")
	}
	q.addCondition(field, op, value)
}

// addBounds adds conditions on the partition, sequence and timestamp, which stores use to narrow their reads.
func (q *randomQuery) addBounds(rng *rand.Rand, partitions, last int, start time.Time) {
	fieldNamed := func(name string) queryField {
		return queryFields[slices.IndexFunc(queryFields, func(f queryField) bool { return f.name == name })]
	}
	if rng.IntN(3) == 0 {
		var list []any
		for _, p := range rng.Perm(partitions)[:1+rng.IntN(partitions)] {
			list = append(list, numberOf(p))
		}
		q.addCondition(fieldNamed("partition"), "in", list)
	}
	after := rng.IntN(last)
	if rng.IntN(3) == 0 {
		q.addCondition(fieldNamed("sequence"), []string{">", ">="}[rng.IntN(2)], numberOf(after))
	}
	if rng.IntN(3) == 0 {
		q.addCondition(fieldNamed("sequence"), []string{"<", "<="}[rng.IntN(2)], numberOf(after+rng.IntN(last)+1))
	}
	if rng.IntN(4) == 0 {
		q.filter.Since = start.Add(time.Duration(rng.IntN(50)) * time.Second)
	}
	if rng.IntN(4) == 0 {
		q.filter.Before = start.Add(time.Duration(rng.IntN(50)) * time.Second)
	}
}

func newRandomQuery(rng *rand.Rand, partitions, last int, start time.Time) *randomQuery {
	q := &randomQuery{}
	for range rng.IntN(3) {
		q.addRandomCondition(rng)
	}
	q.addBounds(rng, partitions, last, start)
	q.options = rheo.QueryOptions{ByTime: rng.IntN(2) == 0, Descending: rng.IntN(2) == 0, Limit: rng.IntN(2) * rng.IntN(60)}
	return q
}

// selectEvents returns the IDs that the query should return. The argument must be in log order.
func (q *randomQuery) selectEvents(all []rheo.Event) []string {
	var found []rheo.Event
	for _, e := range all {
		selected := (q.filter.Since.IsZero() || !e.Timestamp.Before(q.filter.Since)) && (q.filter.Before.IsZero() || e.Timestamp.Before(q.filter.Before))
		for _, meets := range q.meets {
			selected = selected && meets(&e)
		}
		if selected {
			found = append(found, e)
		}
	}
	if q.options.ByTime {
		slices.SortStableFunc(found, func(a, b rheo.Event) int { return a.Timestamp.Compare(b.Timestamp) })
	}
	if q.options.Descending {
		slices.Reverse(found)
	}
	if q.options.Limit > 0 {
		found = found[:min(q.options.Limit, len(found))]
	}
	return idsOf(found)
}

// newPayload draws from a small set of names and values, so that random conditions often match.
func newPayload(rng *rand.Rand, depth int) any {
	if depth > 1 || rng.IntN(3) > 0 {
		return newScalar(rng, false)
	}
	if rng.IntN(3) == 0 {
		return []any{newPayload(rng, depth+1), newPayload(rng, depth+1)}
	}
	object := make(map[string]any)
	for _, k := range []string{"a", "b", "c.c", "c"} {
		if rng.IntN(3) > 0 {
			object[k] = newPayload(rng, depth+1)
		}
	}
	return object
}

func randomQueries(s *subject) {
	rng := s.newRandom()
	const (
		partitions = 3
		last       = 40
	)
	s.createStream(partitions)
	start := s.clock.Now()
	var all []rheo.Event
	for p := range partitions {
		for sequence := range last {
			e := newEvent(idAt(p, int64(sequence+1)))
			raw, err := json.Marshal(map[string]any{"a": newPayload(rng, 0), "b": newPayload(rng, 0), "c.c": newScalar(rng, false)})
			s.noError(err)
			e.Payload = raw
			e.Timestamp = start.Add(time.Duration(rng.IntN(50)) * time.Second)
			if v, ok := newScalar(rng, true).(string); ok {
				e.Metadata = map[string]string{"m": v}
			}
			all = append(all, s.appendTo(p, e)...)
		}
	}
	const (
		most   = 400 // maximum number of queries
		enough = 100 // total matches required
	)
	found := 0
	for n := 0; n < s.scaleCount(most) || found < enough && n < most; n++ {
		q := newRandomQuery(rng, partitions, last, start)
		want := q.selectEvents(all)
		equalList(s, fmt.Sprintf("%+v %+v", q.filter, q.options), s.queryIDs(q.filter, q.options), want)
		found += len(want)
	}
	if found < enough {
		s.Fatalf("the queries found only %d events, which is not enough to check them", found)
	}
}
