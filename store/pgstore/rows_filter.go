package pgstore

import (
	"encoding/json"
	"math/big"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file translates a group's filter into JSON for the SQL function that fetches, so that the server can skip the events that the filter
// does not select. The server must judge them exactly as package match does in Go, so a new operator also needs a change of
// sql/functions/rows/meets_filter.sql.
//
// meets_filter evaluates any condition. But most filters only list types, which a plain comparison checks ten times as fast. So for
// "type is a or b, and payload.total > 10", the first part goes into Types, and the second into Conditions.
// Types also decides which notices wake the group (watch_groups.go).

// rowsFilter has the fields of the SQL type fetch_request that describe a filter.
type rowsFilter struct {
	Types      []string    `json:"types,omitempty"`
	Conditions []condition `json:"conditions,omitempty"`
}

// condition is a [store.Predicate] for meets_filter.
type condition struct {
	Field  string            `json:"field"`
	Path   []string          `json:"path,omitempty"`
	Op     string            `json:"op"`
	Values []json.RawMessage `json:"values,omitempty"`
}

func translateFilter(where []store.Predicate) rowsFilter {
	var filter rowsFilter
	for i := range where {
		p := &where[i]
		types := listTypes(p)
		if types != nil && filter.Types == nil { // a second list of types is an ordinary condition
			filter.Types = types
			continue
		}
		c := condition{Field: p.Field, Path: p.Path, Op: p.Op}
		for _, value := range p.Values {
			if t, ok := value.(time.Time); ok {
				value = exactMicroseconds(t)
			}
			c.Values = append(c.Values, json.RawMessage(encodeJSON(value)))
		}
		filter.Conditions = append(filter.Conditions, c)
	}
	return filter
}

// listTypes returns the types that a predicate selects, or nil if it is of another kind or selects none.
func listTypes(p *store.Predicate) (types []string) {
	listsValues := p.Op == "=" || p.Op == "in"
	if p.Field != "type" || !listsValues {
		return nil
	}
	for _, value := range p.Values {
		if name, ok := value.(string); ok {
			types = append(types, name)
		}
	}
	return types
}

// exactMicroseconds returns the microseconds since 1970, with their fraction.
func exactMicroseconds(t time.Time) json.Number {
	micros := new(big.Rat).Mul(big.NewRat(t.Unix(), 1), big.NewRat(1e6, 1))
	micros.Add(micros, big.NewRat(int64(t.Nanosecond()), 1e3))
	return json.Number(micros.FloatString(3))
}
