package rheo

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo/internal/jsonscan"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// A Filter can contain Go values of any type. This file validates it and converts it to the predicates that stores
// receive, which use only a few types. For example, Condition{"payload.customer.country", "=", "DE"} becomes the field
// "payload", the path [customer country], and the values ["DE"].

// Filter selects events. An event must match every field that is set. The zero value selects all events.
//
// The same filter works for [Stream.Query], [Stream.Tail], [Stream.Erase], [Group.Replay] and [Group.DeadLetters],
// and in [GroupConfig].
//
// A nil list counts as unset. Query, Tail and groups also treat an empty list as unset. Erase and Replay, however,
// reject empty lists and lists that contain an empty string, so that a mistake cannot widen the selection. To select
// events that have no key, use the condition key = "".
type Filter struct {
	// IDs, Keys and Types select events with one of these values.
	IDs   []string `json:"ids,omitempty"`
	Keys  []string `json:"keys,omitempty"`
	Types []string `json:"types,omitempty"`
	// Since and Before select events by their timestamp: at or after Since, and earlier than Before.
	Since  time.Time `json:"since,omitzero"`
	Before time.Time `json:"before,omitzero"`
	// FailedSince and FailedBefore select dead letters by [DeadLetter].FailedAt, which can be much later than the
	// event's timestamp. Only [Group.DeadLetters] and [Group.RedriveAll] accept them. All other calls return
	// [ErrInvalid], because an event has no time of failure.
	FailedSince  time.Time `json:"failed_since,omitzero"`
	FailedBefore time.Time `json:"failed_before,omitzero"`
	// Where selects events by other fields.
	Where []Condition `json:"where,omitempty"`
}

// Condition compares one field of an event with a value, for example:
//
//	rheo.Condition{Field: "payload.total", Op: ">", Value: 100}
type Condition struct {
	// Field is "payload.NAME", "metadata.NAME", "id", "key", "type", "timestamp", "partition" or "sequence". To
	// reach into nested payloads, write "payload.customer.country" or "payload.items.0.price". If a name in the
	// payload contains a dot, escape it with a backslash.
	Field string `json:"field"`
	// Op is "=", "!=", ">", ">=", "<", "<=", "in" or "exists". An event that lacks the field matches only "!=".
	Op string `json:"op"`
	// Value is a string, a number, a bool or nil. The "in" operator takes a slice of these, and "exists" ignores
	// the value. For "timestamp", use a [time.Time] or an RFC 3339 string. The string "1" does not equal the number
	// 1.
	Value any `json:"value,omitempty"`
}

// UnmarshalJSON implements [json.Unmarshaler]. It decodes numbers without losing precision.
func (c *Condition) UnmarshalJSON(text []byte) error {
	type plain Condition // has no UnmarshalJSON, which avoids infinite recursion
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode((*plain)(c))
}

func (f *Filter) isEmpty() bool {
	return len(f.IDs) == 0 && len(f.Keys) == 0 && len(f.Types) == 0 && f.Since.IsZero() && f.Before.IsZero() && len(f.Where) == 0
}

type filterList struct {
	name, field string
	values      []string
}

func (f *Filter) listValues() []filterList {
	return []filterList{{"IDs", "id", f.IDs}, {"Keys", "key", f.Keys}, {"Types", "type", f.Types}}
}

const emptyList = "is an empty list, so nothing was done; to leave it out, set it to nil"

// checkLists rejects a list that is empty but not nil, because the caller means no events but would select them all.
func (f *Filter) checkLists() error {
	for _, list := range f.listValues() {
		if list.values != nil && len(list.values) == 0 {
			return invalidf("Filter."+list.name, emptyList)
		}
	}
	return nil
}

// checkUTF8 is for a group's filter, which is stored as JSON. Encoding would replace the invalid bytes, and the group
// would skip events for a type or key that nobody has asked for.
func (f *Filter) checkUTF8() error {
	for _, list := range f.listValues() {
		for _, value := range list.values {
			if !utf8.ValidString(value) {
				return invalidf("Filter."+list.name, "must be valid UTF-8")
			}
		}
	}
	return nil
}

// refuseFailureTimes rejects the fields that only dead letters have, because ignoring them would widen the selection.
func (f *Filter) refuseFailureTimes() error {
	if f.FailedSince.IsZero() && f.FailedBefore.IsZero() {
		return nil
	}
	return invalidf("filter", "has FailedSince or FailedBefore, which select only dead letters; to select events by time, use Since and Before")
}

// checkSelection rejects likely mistakes in a filter for a destructive call. If the filter is empty, the error includes
// advice on what to do instead.
func (f *Filter) checkSelection(advice string) error {
	const emptyString = `has an empty string, so nothing was done; if you mean it, use the condition %s = ""`
	if err := cmp.Or(f.checkLists(), f.refuseFailureTimes()); err != nil {
		return err
	}
	if f.isEmpty() {
		return invalidf("filter", "must not be empty; %s", advice)
	}
	if f.Where != nil && len(f.Where) == 0 {
		return invalidf("Filter.Where", emptyList)
	}
	for _, list := range f.listValues() {
		if slices.Contains(list.values, "") {
			return invalidf("Filter."+list.name, emptyString, list.field)
		}
	}
	for _, c := range f.Where {
		p, err := c.parse()
		switch {
		case err != nil:
			return err
		case p.Op == "in" && len(p.Values) == 0 && !reflect.ValueOf(c.Value).IsNil():
			return invalidf("condition on "+c.Field, "has an empty list, so nothing was done")
		case p.Op == "in" && slices.Contains(p.Values, any("")):
			return invalidf("condition on "+c.Field, emptyString, c.Field)
		}
	}
	return nil
}

// parse validates the filter and converts it to predicates. The order and form of the result must not change, because
// stores persist a hash of it (digestFilter in settings and redisstore).
func (f *Filter) parse() ([]store.Predicate, error) {
	if err := f.refuseFailureTimes(); err != nil {
		return nil, err
	}
	var where []store.Predicate
	for _, list := range f.listValues() {
		if len(list.values) > 0 {
			p := store.Predicate{Field: list.field, Op: "in"}
			for _, value := range list.values {
				p.Values = append(p.Values, value)
			}
			where = append(where, p)
		}
	}
	if !f.Since.IsZero() {
		where = append(where, store.Predicate{Field: "timestamp", Op: ">=", Values: []any{f.Since.UTC()}})
	}
	if !f.Before.IsZero() {
		where = append(where, store.Predicate{Field: "timestamp", Op: "<", Values: []any{f.Before.UTC()}})
	}
	for _, c := range f.Where {
		p, err := c.parse()
		if err != nil {
			return nil, err
		}
		where = append(where, p)
	}
	return where, nil
}

// Matcher returns a function that reports whether the filter selects an event that you already have. Matcher returns
// [ErrInvalid] for a filter that [Stream.Query] would refuse.
func (f *Filter) Matcher() (func(e *Event) bool, error) {
	where, err := f.parse()
	if err != nil {
		return nil, err
	}
	return func(e *Event) bool { return meetsAll(where, e) }, nil
}

func meetsAll(where []store.Predicate, e *Event) bool {
	return match.All(where, (*match.Event)(e))
}

// checkMatch is like meetsAll, but fails once ctx is done, so that a long filter can't outlast its call's deadline.
func checkMatch(ctx context.Context, where []store.Predicate, e *Event) (bool, error) {
	return match.Check(ctx, where, (*match.Event)(e))
}

func selectsAny(where []store.Predicate, events []Event) bool {
	for i := range events {
		if meetsAll(where, &events[i]) {
			return true
		}
	}
	return false
}

func isOnPayload(p store.Predicate) bool { return p.Field == "payload" }

func (c *Condition) parse() (store.Predicate, error) {
	p := store.Predicate{Op: c.Op}
	var err error
	if p.Field, p.Path, err = parseField(c.Field); err != nil {
		return store.Predicate{}, err
	}
	values := []any{c.Value}
	switch c.Op {
	case "exists":
		return p, nil
	case "in":
		if values, err = c.listValues(); err != nil {
			return store.Predicate{}, err
		}
	case "=", "!=", ">", ">=", "<", "<=":
	default:
		return store.Predicate{}, invalidf("operator", "is %q, must be = != > >= < <= in or exists", c.Op)
	}
	for _, value := range values {
		value, err := c.parseValue(p.Field, value)
		if err != nil {
			return store.Predicate{}, err
		}
		p.Values = append(p.Values, value)
	}
	return p, nil
}

func (c *Condition) listValues() ([]any, error) {
	list := reflect.ValueOf(c.Value)
	if list.Kind() != reflect.Slice {
		return nil, invalidf("condition on "+c.Field, "needs a slice of values for the operator in, not %T", c.Value)
	}
	values := make([]any, list.Len())
	for i := range values {
		values[i] = list.Index(i).Interface()
	}
	return values, nil
}

// parseField splits a name such as "payload.total" into the event's field and the path within it.
func parseField(name string) (field string, path []string, err error) {
	if err := checkText("field", name, store.MaxKeyBytes); err != nil {
		return "", nil, err
	}
	field, rest, nested := strings.Cut(name, ".")
	switch {
	case nested && field == "metadata" && rest != "":
		return field, []string{rest}, nil
	case nested && field == "payload":
		path, err = splitPath(rest)
		return field, path, err
	case !nested && slices.Contains([]string{"id", "type", "key", "partition", "sequence", "timestamp", "payload"}, field):
		return field, nil, nil
	}
	return "", nil, invalidf("field", "%q is unknown; to select by the payload or the metadata, write %q or %q",
		name, "payload."+name, "metadata."+name)
}

// splitPath splits at dots, except those escaped with a backslash.
func splitPath(path string) ([]string, error) {
	var names []string
	var name strings.Builder
	for i := 0; i < len(path); i++ {
		switch {
		case path[i] == '\\' && i+1 < len(path):
			i++
			name.WriteByte(path[i])
		case path[i] == '.':
			names = append(names, name.String())
			name.Reset()
		default:
			name.WriteByte(path[i])
		}
	}
	names = append(names, name.String())
	if slices.Contains(names, "") {
		return nil, invalidf("field", "%q has an empty part", "payload."+path)
	}
	return names, nil
}

// parseValue converts a value to one of the types that [store.Predicate] allows.
func (c *Condition) parseValue(field string, value any) (any, error) {
	about := "condition on " + c.Field
	if field == "timestamp" {
		return parseTimestamp(about, value)
	}
	value, err := parseScalar(about, value)
	if err != nil {
		return nil, err
	}
	if c.Op != "=" && c.Op != "!=" && c.Op != "in" {
		switch value.(type) {
		case string, json.Number:
		default:
			return nil, invalidf(about, "compares with %v; only numbers and strings have an order", value)
		}
	}
	return value, nil
}

func parseTimestamp(about string, value any) (any, error) {
	switch value := value.(type) {
	case time.Time:
		return value.UTC(), nil
	case string:
		t, err := time.Parse(time.RFC3339Nano, value)
		if err != nil {
			return nil, invalidf(about, "needs a time such as 2026-12-24T18:00:00Z, not %q", value)
		}
		return t.UTC(), nil
	}
	return nil, invalidf(about, "needs a time or a string in RFC 3339, not %T", value)
}

// maxFilterText limits a string in a condition, in bytes.
const maxFilterText = 1 << 20

func parseScalar(about string, value any) (any, error) {
	switch value := value.(type) {
	case nil, bool:
		return value, nil
	case string:
		return value, checkText(about, value, maxFilterText)
	case json.Number:
		return parseNumber(about, value)
	}
	v := reflect.ValueOf(value)
	switch {
	case v.CanInt():
		return json.Number(strconv.FormatInt(v.Int(), 10)), nil
	case v.CanUint():
		return json.Number(strconv.FormatUint(v.Uint(), 10)), nil
	case v.CanFloat():
		return parseNumber(about, json.Number(strconv.FormatFloat(v.Float(), 'g', -1, v.Type().Bits())))
	case v.Kind() == reflect.Bool:
		return v.Bool(), nil
	case v.Kind() == reflect.String:
		return v.String(), checkText(about, v.String(), maxFilterText)
	}
	return nil, invalidf(about, "has a value of type %T, must be a string, a number, a bool or nil", value)
}

func parseNumber(about string, n json.Number) (any, error) {
	isDigit := func(c byte) bool { return c >= '0' && c <= '9' }
	if jsonscan.Validate([]byte(n)) != nil || n[0] != '-' && !isDigit(n[0]) || !isDigit(n[len(n)-1]) {
		return nil, invalidf(about, "has the number %q, which JSON cannot express", n)
	}
	return n, nil
}

func jsonNumber[N int | int64](n N) json.Number { return json.Number(strconv.FormatInt(int64(n), 10)) }

// covers reports whether f is certain to select every event that other selects.
func (f *Filter) covers(other *Filter) bool {
	wide, wideErr := f.parse()
	narrow, narrowErr := other.parse()
	return wideErr == nil && narrowErr == nil && match.Covers(wide, narrow)
}
