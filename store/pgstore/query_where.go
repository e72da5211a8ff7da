package pgstore

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// This file translates a query's conditions to SQL. For example, payload.total > 100 becomes
//
//	jsonb_typeof(e.payload #> '{total}') = 'number' AND (e.payload #> '{total}') > '100'
//
// with parameters in place of the constants. Go checks each event again, so the SQL may select too many events, and a
// condition that SQL would interpret differently is omitted. It must never select too few. Groups' filters use
// rows_filter.go instead.

// where is an SQL condition. User-supplied values and payload paths are always arguments, never part of the text.
type where struct {
	sql       string
	arguments []any
}

func (w *where) clone() where {
	return where{sql: w.sql, arguments: slices.Clone(w.arguments)}
}

// addArgument adds an argument and returns its placeholder, such as $3.
func (w *where) addArgument(v any) string {
	w.arguments = append(w.arguments, v)
	return "$" + strconv.Itoa(len(w.arguments))
}

// addCondition adds a condition with AND. Each %s in it stands for an argument.
func (w *where) addCondition(condition string, arguments ...any) {
	names := make([]any, len(arguments))
	for i, v := range arguments {
		names[i] = w.addArgument(v)
	}
	if w.sql != "" {
		w.sql += " AND "
	}
	w.sql += fmt.Sprintf(condition, names...)
}

func (w *where) usesPayloadIndex() bool { return strings.Contains(w.sql, "@>") }

// translateQuery returns a condition that selects every matching event, and as few others as possible.
func translateQuery(plan *storequery.QueryPlan) where {
	var w where
	if !plan.Since.IsZero() && isStorable(plan.Since) {
		w.addCondition("e.ts >= %s::timestamptz", plan.Since)
	}
	if !plan.Before.IsZero() && isStorable(plan.Before) {
		w.addCondition("e.ts < %s::timestamptz", plan.Before)
	}
	predicates := plan.ListForDatabase()
	for i := range predicates {
		p := &predicates[i]
		switch p.Field {
		case "id", "key", "type":
			w.compareText(p, "e."+p.Field)
		case "sequence":
			w.compareNumber(p, "e.sequence")
		case "timestamp":
			w.compareTime(p)
		case "metadata":
			w.compareMetadata(p)
		case "payload":
			w.comparePayload(p)
		}
	}
	if w.sql == "" {
		w.sql = "TRUE"
	}
	return w
}

// isStorable reports whether t has the range and precision of a stored timestamp.
func isStorable(t time.Time) bool {
	return t.Equal(t.Truncate(time.Microsecond)) && t.Year() >= 1 && t.Year() <= 9999
}

// valuesOf returns the predicate's values that have the field's type T. Values of other types never equal the field, so
// if no value has type T, the outcome is already known: valuesOf adds it to w and sets decided.
func valuesOf[T any](w *where, p *store.Predicate) (values []T, decided bool) {
	for _, v := range p.Values {
		if t, ok := v.(T); ok {
			values = append(values, t)
		}
	}
	if len(values) > 0 || p.Op == "exists" {
		return values, false
	}
	if p.Op != "!=" {
		w.addCondition("FALSE")
	}
	return nil, true
}

func sqlOperator(op string) string {
	if op == "!=" {
		return "IS DISTINCT FROM"
	}
	return op
}

// compareText adds a condition on a column whose collation compares bytes.
func (w *where) compareText(p *store.Predicate, column string) {
	values, decided := valuesOf[string](w, p)
	switch {
	case decided:
	case p.Op == "exists":
		w.addCondition(column + " <> ''")
	// With ANY, PostgreSQL would sort rows that the index already has in order.
	case p.Op == "in" && len(values) == 1:
		w.addCondition(column+" = %s::text", values[0])
	case p.Op == "in":
		w.addCondition(column+" = ANY (%s::text[])", values)
	default:
		w.addCondition(column+" "+sqlOperator(p.Op)+" %s::text", values[0])
	}
}

func (w *where) compareNumber(p *store.Predicate, column string) {
	values, decided := valuesOf[json.Number](w, p)
	if decided || p.Op == "exists" || slices.ContainsFunc(values, isHuge) {
		return
	}
	if p.Op == "in" {
		list := make([]string, len(values))
		for i, v := range values {
			list[i] = v.String()
		}
		w.addCondition(column+"::numeric = ANY (%s::text[]::numeric[])", list)
		return
	}
	if n, err := values[0].Int64(); err == nil {
		w.addCondition(column+" "+sqlOperator(p.Op)+" %s::bigint", n)
		return
	}
	w.addCondition(column+"::numeric "+sqlOperator(p.Op)+" %s::text::numeric", values[0].String())
}

// isHuge reports whether a number may be too large or too long for the numeric type.
func isHuge(n json.Number) bool {
	const most = 1000
	_, exponent, found := strings.Cut(strings.ToLower(string(n)), "e")
	if e, err := strconv.Atoi(exponent); found && (err != nil || e > most || e < -most) {
		return true
	}
	return len(n) > most
}

func (w *where) compareTime(p *store.Predicate) {
	values, decided := valuesOf[time.Time](w, p)
	if decided || p.Op == "exists" || slices.ContainsFunc(values, func(t time.Time) bool { return !isStorable(t) }) {
		return
	}
	if p.Op == "in" {
		w.addCondition("e.ts = ANY (%s::timestamptz[])", values)
	} else {
		w.addCondition("e.ts "+sqlOperator(p.Op)+" %s::timestamptz", values[0])
	}
}

func (w *where) compareMetadata(p *store.Predicate) {
	name := p.Path[0]
	values, decided := valuesOf[string](w, p)
	switch {
	case decided:
	case p.Op == "exists":
		w.addCondition("(e.metadata ->> %s::text) IS NOT NULL", name)
	case p.Op == "in":
		w.addCondition("(e.metadata ->> %s::text) = ANY (%s::text[])", name, values)
	case p.Op == "=":
		w.addCondition("(e.metadata ->> %s::text) = %s::text", name, values[0])
		// Repeat the condition in the form that the payload index supports.
		w.addCondition("e.metadata @> %s::jsonb", nestValue(p.Path, encodeJSON(values[0])))
	default:
		w.addCondition("(e.metadata ->> %s::text) COLLATE \"C\" "+sqlOperator(p.Op)+" %s::text", name, values[0])
	}
}

// comparePayload adds a condition on a value in the payload. Like Rheo, jsonb compares numbers by value and tests
// strings for equality bytewise. Only its string ordering differs, hence COLLATE "C".
func (w *where) comparePayload(p *store.Predicate) {
	if slices.ContainsFunc(p.Path, isUnusualIndex) {
		return
	}
	for _, v := range p.Values {
		if n, ok := v.(json.Number); ok && isHuge(n) {
			return
		}
	}
	field := "e.payload"
	path := []any(nil)
	if len(p.Path) > 0 {
		field = "(e.payload #> %s::text[])"
		path = []any{p.Path}
	}
	with := func(more ...any) []any { return append(slices.Clone(path), more...) }
	switch p.Op {
	case "exists":
		w.addCondition(field+" IS NOT NULL", path...)
	case "=", "in":
		values := make([]string, len(p.Values))
		for i, v := range p.Values {
			values[i] = encodeJSON(v)
		}
		w.addCondition(field+" = ANY (%s::text[]::jsonb[])", with(values)...)
		w.containsOneOf(p.Path, values)
	case "!=":
		w.addCondition(field+" IS DISTINCT FROM %s::jsonb", with(encodeJSON(p.Values[0]))...)
	default:
		if s, ok := p.Values[0].(string); ok {
			w.addCondition("jsonb_typeof("+field+") = 'string'", path...)
			w.addCondition("("+field+" #>> '{}') COLLATE \"C\" "+p.Op+" %s::text", with(s)...)
			return
		}
		w.addCondition("jsonb_typeof("+field+") = 'number'", path...)
		w.addCondition(field+" "+p.Op+" %s::jsonb", with(encodeJSON(p.Values[0]))...)
	}
}

// containsOneOf repeats an equality condition with @>, so that the payload index can be used. That operator can't
// address a single array element, so paths that may contain an array index are left out.
func (w *where) containsOneOf(path, values []string) {
	const maxValues = 100
	if len(path) == 0 || len(values) == 0 || len(values) > maxValues || slices.ContainsFunc(path, arrayIndex.MatchString) {
		return
	}
	alternatives := make([]string, len(values))
	arguments := make([]any, len(values))
	for i, v := range values {
		alternatives[i] = "e.payload @> %s::jsonb"
		arguments[i] = nestValue(path, v)
	}
	w.addCondition("("+strings.Join(alternatives, " OR ")+")", arguments...)
}

// nestValue returns a JSON object with value at the given path.
func nestValue(path []string, value string) string {
	var object, end strings.Builder
	for _, name := range path {
		object.WriteString("{" + encodeJSON(name) + ":")
		end.WriteByte('}')
	}
	return object.String() + value + end.String()
}

// arrayIndex matches the path elements that PostgreSQL treats as array indexes.
var arrayIndex = regexp.MustCompile(`^[ \t\n\v\f\r]*[+-]?\d+$`)

// isUnusualIndex reports whether PostgreSQL treats name as an array index but Rheo doesn't, as with "-1" or "01".
func isUnusualIndex(name string) bool {
	return arrayIndex.MatchString(name) && (name[0] < '0' || name[0] > '9' || len(name) > 1 && name[0] == '0')
}
