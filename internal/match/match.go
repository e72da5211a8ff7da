// Package match decides whether an event satisfies a filter. Package rheo and the stores share it, so that a query
// selects the same events everywhere.
//
// Because databases disagree on the details, this package defines the semantics. For example, payload.total > 100
// matches {"total": 100.5}, but neither {"total": "200"} nor an event without a total.
package match

import (
	"cmp"
	"context"
	"encoding/json"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/jsonscan"
	"github.com/rheo-go/rheo/store"
)

// Event mirrors rheo.Event, which this package cannot import. A *rheo.Event converts to an *Event without copying.
type Event struct {
	ID        string
	Type      string
	Key       string
	Payload   json.RawMessage
	Metadata  map[string]string
	Timestamp time.Time
	Stream    string
	Partition int
	Sequence  int64
}

// All reports whether the event satisfies all predicates.
func All(where []store.Predicate, e *Event) bool {
	for i := range where {
		if !meetsPredicate(&where[i], e) {
			return false
		}
	}
	return true
}

// Check is like [All], but returns the context's error once ctx is done. Use it to apply a caller's filter to a list of
// events, because with thousands of conditions, even a single large payload can take seconds.
func Check(ctx context.Context, where []store.Predicate, e *Event) (bool, error) {
	for i := range where {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		if !meetsPredicate(&where[i], e) {
			return false, nil
		}
	}
	return true, nil
}

func meetsPredicate(p *store.Predicate, e *Event) bool {
	value, exists := fieldValue(p, e)
	return meetsValue(p, value, exists)
}

func meetsValue(p *store.Predicate, value any, exists bool) bool {
	switch p.Op {
	case "exists":
		return exists
	case "!=":
		return !exists || !equalScalars(value, p.Values[0])
	case "=", "in":
		return exists && slices.ContainsFunc(p.Values, func(v any) bool { return equalScalars(value, v) })
	}
	order, ordered := compareScalars(value, p.Values[0])
	if !exists || !ordered {
		return false
	}
	switch p.Op {
	case ">":
		return order > 0
	case ">=":
		return order >= 0
	case "<":
		return order < 0
	default:
		return order <= 0
	}
}

// composite stands for an object or array value, which satisfies "exists" but never equals a scalar.
type composite struct{}

// fieldValue returns the event field that the predicate tests, using the same Go types as [store.Predicate].Values.
func fieldValue(p *store.Predicate, e *Event) (value any, exists bool) {
	switch p.Field {
	case "id":
		return e.ID, true
	// An empty type or key can be compared like any other string, but does not satisfy "exists".
	case "type":
		return e.Type, p.Op != "exists" || e.Type != ""
	case "key":
		return e.Key, p.Op != "exists" || e.Key != ""
	case "partition":
		return json.Number(strconv.Itoa(e.Partition)), true
	case "sequence":
		return json.Number(strconv.FormatInt(e.Sequence, 10)), true
	case "timestamp":
		return e.Timestamp, true
	case "metadata":
		value, exists = e.Metadata[p.Path[0]]
		return value, exists
	}
	raw, exists := jsonscan.Lookup(e.Payload, p.Path)
	if !exists {
		return nil, false
	}
	return parseScalar(raw), true
}

func parseScalar(raw []byte) any {
	switch raw[0] {
	case '{', '[':
		return composite{}
	case '"':
		s, _ := jsonscan.String(raw)
		return s
	case 't':
		return true
	case 'f':
		return false
	case 'n':
		return nil
	}
	return json.Number(raw)
}

func equalScalars(a, b any) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	if x, ok := a.(bool); ok {
		y, ok := b.(bool)
		return ok && x == y
	}
	order, ok := compareScalars(a, b)
	return ok && order == 0
}

func compareScalars(a, b any) (order int, ordered bool) {
	switch a := a.(type) {
	case string:
		if b, ok := b.(string); ok {
			return strings.Compare(a, b), true
		}
	case json.Number:
		if b, ok := b.(json.Number); ok {
			return compareNumbers(string(a), string(b)), true
		}
	case time.Time:
		if b, ok := b.(time.Time); ok {
			return a.Compare(b), true
		}
	}
	return 0, false
}

// compareNumbers compares without rounding, like a database's decimal type, so that large integers and fractions such
// as 0.1 keep every digit.
func compareNumbers(a, b string) int {
	if a == b {
		return 0
	}
	x, errX := strconv.ParseInt(a, 10, 64)
	y, errY := strconv.ParseInt(b, 10, 64)
	if errX == nil && errY == nil {
		return cmp.Compare(x, y)
	}
	// Rounding keeps the order, so the slow, exact comparison is needed only for numbers that round to the same float.
	nearX, _ := strconv.ParseFloat(a, 64)
	nearY, _ := strconv.ParseFloat(b, 64)
	if nearX != nearY {
		return cmp.Compare(nearX, nearY)
	}
	p, okP := new(big.Rat).SetString(a)
	q, okQ := new(big.Rat).SetString(b)
	if !okP || !okQ { // cannot happen: both are valid JSON numbers
		return strings.Compare(a, b)
	}
	return p.Cmp(q)
}
