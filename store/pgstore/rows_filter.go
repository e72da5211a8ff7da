package pgstore

import (
	"encoding/json"
	"math/big"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file translates a group's filter to JSON, so that the server can skip unwanted events during a fetch. The server
// must evaluate a filter exactly as package match does, so a new operator also needs a change to
// sql/functions/rows/meets_filter.sql.
//
// Most filters only list types, which a plain comparison checks ten times faster than meets_filter. In "type is a or b,
// and payload.total > 10", the first part therefore goes into Types and the second into Conditions. Types also decides
// which notifications wake the group (watch_groups.go).

// fetchFilter holds the filter fields of the SQL type fetch_request.
type fetchFilter struct {
	Types      []string    `json:"types,omitempty"`
	Conditions []condition `json:"conditions,omitempty"`
}

// condition is a [store.Predicate] in the form that meets_filter takes.
type condition struct {
	Field  string            `json:"field"`
	Path   []string          `json:"path,omitempty"`
	Op     string            `json:"op"`
	Values []json.RawMessage `json:"values,omitempty"`
}

func translateFilter(where []store.Predicate) fetchFilter {
	var filter fetchFilter
	for i := range where {
		p := &where[i]
		types := listTypes(p)
		if types != nil && filter.Types == nil { // any further list of types becomes an ordinary condition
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

// listTypes returns the types that an "=" or "in" predicate on the type lists, or nil for any other predicate.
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

// exactMicroseconds returns t in microseconds since 1970, keeping nanoseconds as a fraction.
func exactMicroseconds(t time.Time) json.Number {
	micros := new(big.Rat).Mul(big.NewRat(t.Unix(), 1), big.NewRat(1e6, 1))
	micros.Add(micros, big.NewRat(int64(t.Nanosecond()), 1e3))
	return json.Number(micros.FloatString(3))
}
