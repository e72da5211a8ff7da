package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/times"
)

// This file converts a search between its three representations: a URL query, a [rheo.Filter] for the store, and the
// equivalent flags of the rheo command.

// search holds the search form's fields as the user entered them.
type search struct {
	Type, Key, Since, Before string
	Conditions               []condition
	// The remaining fields are only for dead letters.
	Error                     string // a substring of the error
	FailedSince, FailedBefore string
}

type condition struct{ Field, Op, Value string }

var operators = []string{"=", "!=", ">", ">=", "<", "<=", "in", "exists"}

func parseSearch(q url.Values) search {
	s := search{Type: q.Get("type"), Key: q.Get("key"), Error: q.Get("error")}
	s.Since = strings.TrimSpace(q.Get("since"))
	s.Before = strings.TrimSpace(q.Get("before"))
	s.FailedSince = strings.TrimSpace(q.Get("failed-since"))
	s.FailedBefore = strings.TrimSpace(q.Get("failed-before"))
	for i, field := range q["field"] {
		c := condition{Field: strings.TrimSpace(field)}
		if i < len(q["op"]) {
			c.Op = q["op"][i]
		}
		if i < len(q["value"]) {
			c.Value = q["value"][i]
		}
		if c.Field != "" || c.Value != "" {
			s.Conditions = append(s.Conditions, c)
		}
	}
	return s
}

func (s *search) IsEmpty() bool {
	return s.Type == "" && s.Key == "" && s.Since == "" && s.Before == "" && len(s.Conditions) == 0 &&
		s.Error == "" && s.FailedSince == "" && s.FailedBefore == ""
}

// Rows returns the conditions plus an empty row, so that users can add a condition without JavaScript.
func (s *search) Rows() []condition { return append(slices.Clone(s.Conditions), condition{Op: "="}) }

func (*search) Operators() []string { return operators }

func (s *search) query(stream string) url.Values {
	q := url.Values{"stream": {stream}}
	fields := map[string]string{
		"type": s.Type, "key": s.Key, "since": s.Since, "before": s.Before,
		"error": s.Error, "failed-since": s.FailedSince, "failed-before": s.FailedBefore,
	}
	for name, value := range fields {
		if value != "" {
			q.Set(name, value)
		}
	}
	for _, c := range s.Conditions {
		q.Add("field", c.Field)
		q.Add("op", c.Op)
		q.Add("value", c.Value)
	}
	return q
}

func (s *search) filter() (rheo.Filter, error) {
	var f rheo.Filter
	var err error
	if s.Type != "" {
		f.Types = []string{s.Type}
	}
	if s.Key != "" {
		f.Keys = []string{s.Key}
	}
	if f.Since, err = parseTime(s.Since); err != nil {
		return f, err
	}
	if f.Before, err = parseTime(s.Before); err != nil {
		return f, err
	}
	if f.FailedSince, err = parseTime(s.FailedSince); err != nil {
		return f, err
	}
	if f.FailedBefore, err = parseTime(s.FailedBefore); err != nil {
		return f, err
	}
	for _, c := range s.Conditions {
		if c.Field == "" { // ignoring the condition would select more than the user intended
			return f, fmt.Errorf("%w: the value %q needs a field, such as payload.customer", rheo.ErrInvalid, c.Value)
		}
		value, err := c.parseValue()
		if err != nil {
			return f, fmt.Errorf("%w: %s %s: %w", rheo.ErrInvalid, c.Field, c.Op, err)
		}
		f.Where = append(f.Where, rheo.Condition{Field: c.Field, Op: c.Op, Value: value})
	}
	return f, nil
}

// withFixedTimes replaces relative times such as "24h" with absolute ones, so that an action applies to the events that
// its confirmation page counted.
func (s *search) withFixedTimes() search {
	fix := func(text *string) {
		if t, err := parseTime(*text); err == nil && !t.IsZero() {
			*text = t.UTC().Format(time.RFC3339Nano)
		}
	}
	fixed := *s
	fix(&fixed.Since)
	fix(&fixed.Before)
	fix(&fixed.FailedSince)
	fix(&fixed.FailedBefore)
	fixed.Conditions = slices.Clone(s.Conditions)
	for i := range fixed.Conditions {
		if c := &fixed.Conditions[i]; c.Field == "timestamp" {
			fix(&c.Value)
		}
	}
	return fixed
}

// parseValue converts the value to the field's type. For a payload field, input that is a JSON scalar is decoded, so
// that 5 is a number and "5" is a string.
func (c *condition) parseValue() (any, error) {
	if c.Op == "exists" {
		return nil, nil
	}
	isText := c.Field == "id" || c.Field == "key" || c.Field == "type" || strings.HasPrefix(c.Field, "metadata.")
	if c.Op == "in" {
		var list []any
		for word := range strings.SplitSeq(c.Value, ",") {
			list = append(list, parseWord(strings.TrimSpace(word), isText))
		}
		return list, nil
	}
	if c.Field == "timestamp" {
		t, err := parseTime(c.Value)
		if err == nil && t.IsZero() {
			err = errors.New("needs a time")
		}
		return t, err
	}
	return parseWord(c.Value, isText), nil
}

func parseWord(word string, isText bool) any {
	d := json.NewDecoder(strings.NewReader(word))
	d.UseNumber()
	var value any
	if err := d.Decode(&value); err != nil || d.More() {
		return word
	}
	switch value.(type) {
	case string:
		return value
	case []any, map[string]any:
		return word
	}
	if isText {
		return word
	}
	return value
}

// parseTime parses a time, or a duration before now. It returns the zero time for empty input.
func parseTime(text string) (time.Time, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return time.Time{}, nil
	}
	t, err := times.Reader{Zone: time.Local}.ParseNear(text, time.Now(), false) // the pages show local times
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: %w", rheo.ErrInvalid, err)
	}
	return t, nil
}

func (s *search) flags() []string {
	var flags []string
	for _, f := range [][2]string{{"--type", s.Type}, {"--key", s.Key}, {"--reason", s.Error}} {
		if f[1] != "" {
			flags = append(flags, f[0], f[1])
		}
	}
	for _, f := range [][2]string{{"--since", s.Since}, {"--before", s.Before}, {"--failed-since", s.FailedSince}, {"--failed-before", s.FailedBefore}} {
		if t, err := parseTime(f[1]); err == nil && !t.IsZero() {
			text := f[1]
			if _, err := times.ParseDuration(text); err != nil {
				text = t.UTC().Format(time.RFC3339Nano)
			}
			flags = append(flags, f[0], text)
		}
	}
	for _, c := range s.Conditions {
		flags = append(flags, "--where", c.String())
	}
	return flags
}

// String formats the condition for the --where flag.
func (c *condition) String() string {
	field := strings.NewReplacer(" ", `\ `, "=", `\=`, "!", `\!`, "<", `\<`, ">", `\>`).Replace(c.Field)
	value, err := c.parseValue()
	switch {
	case c.Op == "exists" || err != nil:
		return field + " " + c.Op
	case c.Field == "timestamp" && c.Op != "in":
		return field + " " + c.Op + " " + value.(time.Time).UTC().Format(time.RFC3339Nano)
	}
	return field + " " + c.Op + " " + string(rheo.JSON(value))
}
