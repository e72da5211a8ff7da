package dashboard

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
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

	isAhead bool // the search is for scheduled events, so a time of day means its next occurrence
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

// fields returns the text fields by their names in the URL.
func (s *search) fields() map[string]string {
	return map[string]string{
		"type": s.Type, "key": s.Key, "since": s.Since, "before": s.Before,
		"error": s.Error, "failed-since": s.FailedSince, "failed-before": s.FailedBefore,
	}
}

func (s *search) query(stream string) url.Values {
	q := url.Values{"stream": {stream}}
	for name, value := range s.fields() {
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
	fixed := s.withFixedTimes()
	err := cmp.Or(checkText("type", s.Type), checkText("key", s.Key))
	if err != nil {
		return f, err
	}
	if s.Type != "" {
		f.Types = []string{s.Type}
	}
	if s.Key != "" {
		f.Keys = []string{s.Key}
	}
	if f.Since, err = parseTime(fixed.Since); err != nil {
		return f, err
	}
	if f.Before, err = parseTime(fixed.Before); err != nil {
		return f, err
	}
	if f.FailedSince, err = parseTime(fixed.FailedSince); err != nil {
		return f, err
	}
	if f.FailedBefore, err = parseTime(fixed.FailedBefore); err != nil {
		return f, err
	}
	for _, c := range fixed.Conditions {
		parsed, _, err := c.parse()
		if err != nil {
			return f, err
		}
		f.Where = append(f.Where, parsed)
	}
	return f, nil
}

// withFixedTimes replaces relative times such as "24h" with absolute ones, so that an action applies to the events that
// its confirmation page counted.
func (s *search) withFixedTimes() search {
	now := time.Now()
	fix := func(text *string, t time.Time) {
		if !t.IsZero() {
			*text = t.UTC().Format(time.RFC3339Nano)
		}
	}
	fixPeriod := func(since, before *string) {
		start, end := times.ResolvePeriod(parseBound(*since), parseBound(*before), now, s.isAhead)
		fix(since, start)
		fix(before, end)
	}
	fixed := *s
	fixPeriod(&fixed.Since, &fixed.Before)
	fixPeriod(&fixed.FailedSince, &fixed.FailedBefore)
	fixed.Conditions = slices.Clone(s.Conditions)
	for i := range fixed.Conditions {
		if c := &fixed.Conditions[i]; c.Field == "timestamp" {
			words := c.splitValue()
			for j := range words {
				fix(&words[j], parseBound(words[j]).Resolve(now, s.isAhead))
			}
			c.Value = strings.Join(words, ",")
		}
	}
	return fixed
}

// parse converts the condition for a filter. If that fails, wrong is the name of the input with the mistake.
func (c *condition) parse() (parsed rheo.Condition, wrong string, err error) {
	if c.Field == "" { // ignoring the condition would select more than the user intended
		return parsed, "field", fmt.Errorf("%w: the value %q needs a field, such as payload.customer", rheo.ErrInvalid, c.Value)
	}
	if err := checkCondition(rheo.Condition{Field: c.Field, Op: "exists"}); err != nil {
		return parsed, "field", err
	}
	if !slices.Contains(operators, c.Op) {
		return parsed, "op", fmt.Errorf("%w: %q is not a comparison; choose one from the list", rheo.ErrInvalid, c.Op)
	}
	parsed = rheo.Condition{Field: c.Field, Op: c.Op}
	parsed.Value, err = c.parseValue()
	if err == nil {
		err = checkCondition(parsed)
	}
	if err != nil {
		return parsed, "value", err
	}
	return parsed, "", nil
}

// splitValue returns the items of the list that follows "in", or else the whole value.
func (c *condition) splitValue() []string {
	if c.Op != "in" {
		return []string{c.Value}
	}
	words := strings.Split(c.Value, ",")
	for i := range words {
		words[i] = strings.TrimSpace(words[i])
	}
	return words
}

func (c *condition) parseValue() (any, error) {
	if c.Op == "exists" {
		return nil, nil
	}
	var values []any
	for _, word := range c.splitValue() {
		value, err := parseFieldValue(c.Field, word)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	if c.Op == "in" {
		return values, nil
	}
	return values[0], nil
}

// parseFieldValue converts a value to the field's type. For a payload field, input that is a JSON scalar is decoded, so
// that 5 is a number and "5" is a string.
func parseFieldValue(field, word string) (any, error) {
	switch field {
	case "timestamp":
		t, err := parseTime(word)
		if err == nil && t.IsZero() {
			err = fmt.Errorf("%w: timestamp needs a time, such as 09:30 or 24h", rheo.ErrInvalid)
		}
		return t.UTC(), err
	case "partition", "sequence":
		n, err := strconv.ParseInt(strings.ReplaceAll(strings.TrimSpace(word), ",", ""), 10, 64) // the pages print 4,320
		if err != nil {
			return nil, fmt.Errorf("%w: %s needs a whole number, not %q", rheo.ErrInvalid, field, word)
		}
		return n, nil
	}
	return parseWord(word, !isPayloadField(field)), nil
}

func parseWord(word string, isText bool) any {
	d := json.NewDecoder(strings.NewReader(word))
	d.UseNumber()
	var value any
	// The decoder would replace a lone surrogate with U+FFFD, and the search would find other events.
	if !json.Valid([]byte(word)) || jsonscan.ValidateText([]byte(word)) != nil || d.Decode(&value) != nil {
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

// parseBound returns an open bound if the text is empty or invalid.
func parseBound(text string) times.Bound {
	t, err := parseTime(text)
	if err != nil {
		return times.Bound{}
	}
	return times.Bound{Text: text, Time: t}
}

// parseTime parses a time, or a duration before now. It returns the zero time for empty input. Which day a time of day
// means depends on the rest of the search, so select events by the result of withFixedTimes.
func parseTime(text string) (time.Time, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return time.Time{}, nil
	}
	if t, ok := parseShownTime(text, time.Now()); ok {
		return t, nil
	}
	t, err := times.Reader{Zone: time.Local}.ParseNear(text, time.Now(), false) // the pages show local times
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: %w", rheo.ErrInvalid, err)
	}
	if t.IsZero() { // a filter would ignore it
		return t, fmt.Errorf("%w: %q is too early; enter a later time", rheo.ErrInvalid, text)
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
	fixed := s.withFixedTimes()
	for _, name := range []string{"since", "before", "failed-since", "failed-before"} {
		text := s.fields()[name]
		if parseBound(text).Time.IsZero() {
			continue
		}
		if _, err := times.ParseDuration(text); err != nil || strings.Contains(text, ":") { // 20:36:20 is no duration here
			text = fixed.fields()[name]
		}
		flags = append(flags, "--"+name, text)
	}
	for _, c := range fixed.Conditions {
		flags = append(flags, "--where", c.String())
	}
	return flags
}

// String formats the condition for the --where flag.
func (c *condition) String() string {
	field := strings.NewReplacer(" ", `\ `, "=", `\=`, "!", `\!`, "<", `\<`, ">", `\>`).Replace(c.Field)
	value, err := c.parseValue()
	if c.Op == "exists" || err != nil {
		return field + " " + c.Op
	}
	if t, ok := value.(time.Time); ok {
		return field + " " + c.Op + " " + t.Format(time.RFC3339Nano)
	}
	return field + " " + c.Op + " " + string(rheo.JSON(value))
}
