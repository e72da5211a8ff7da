package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
	"github.com/rheo-go/rheo/internal/times"
)

// Flags such as --key customer.id say where to find an event's fields in a line of input. This file follows those paths
// to build the event:
//
//	{"customer":{"id":7},"total":12}   with --key customer.id   gets the key "7"

// fieldPaths holds the path flags. A path is nil if its flag was not given.
type fieldPaths struct {
	id, key, eventType, time, name path
	times                          times.Reader
	// isExact has the paths that a line of the current input has had with the same capitals.
	isExact map[string]bool
}

// A path locates a value in a JSON document, as in "properties.net". A backslash escapes a dot.
type path []string

func (p *path) String() string {
	names := make([]string, len(*p))
	for i, name := range *p {
		names[i] = pathEscapes.Replace(name)
	}
	return strings.Join(names, ".")
}

var pathEscapes = strings.NewReplacer(`\`, `\\`, ".", `\.`)

func (*path) Type() string { return "PATH" }

func (p *path) Set(s string) error {
	var name strings.Builder
	*p = nil
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\' && i+1 < len(s):
			i++
			name.WriteByte(s[i])
		case s[i] == '.':
			*p = append(*p, name.String())
			name.Reset()
		default:
			name.WriteByte(s[i])
		}
	}
	*p = append(*p, name.String())
	if slices.Contains(*p, "") {
		return errors.New("must be a dot-separated path, such as properties.id")
	}
	return nil
}

func (f *fieldPaths) listAll() []path { return []path{f.id, f.key, f.eventType, f.time, f.name} }

func (f *fieldPaths) isEmpty() bool {
	return !slices.ContainsFunc(f.listAll(), func(p path) bool { return p != nil })
}

// hasAny reports whether a JSON document contains any of the paths.
func (f *fieldPaths) hasAny(text []byte) bool {
	document, _ := decodeJSON(text)
	return slices.ContainsFunc(f.listAll(), func(p path) bool { return p != nil && hasPath(document, p) })
}

// newEvent builds the event for a line of input. Invalid JSON is passed through, for the client's validation to report.
func (f *fieldPaths) newEvent(text []byte) (e rheo.ScheduledEvent, err error) {
	e.Payload = text
	if f.isEmpty() {
		return e, nil
	}
	document, ok := decodeJSON(text)
	if !ok {
		return e, nil
	}
	for _, field := range []struct {
		flag     string
		at       path
		to       *string
		isNeeded bool
	}{{"--id", f.id, &e.ID, true}, {"--key", f.key, &e.Key, false}, {"--type", f.eventType, &e.Type, false}, {"--name", f.name, &e.Name, true}} {
		if *field.to, err = findText(f.hideSimilar(document, field.at), field.at, field.flag); err != nil {
			return e, err
		}
		if field.isNeeded && field.at != nil && *field.to == "" {
			return e, fmt.Errorf("there is nothing at %s %s%s", field.flag, field.at.String(), f.suggest(document, field.at))
		}
	}
	e.Timestamp, err = f.findTime(document)
	return e, err
}

// suggest lists the line's fields if it lacks the path, and returns "" if the field is merely empty.
func (f *fieldPaths) suggest(document any, p path) string {
	if hasPath(f.hideSimilar(document, p), p) {
		return ""
	}
	return describeFields(document, p, "this line")
}

// hideSimilar returns nil instead of a document that lacks the exact path, once an earlier line has had it. A field with other
// capitals is then a different one.
func (f *fieldPaths) hideSimilar(document any, p path) any {
	if p == nil {
		return document
	}
	isExact := hasExactPath(document, p)
	if !isExact && f.isExact[p.String()] {
		return nil
	}
	if f.isExact == nil {
		f.isExact = make(map[string]bool)
	}
	f.isExact[p.String()] = isExact
	return document
}

func hasExactPath(document any, p path) bool {
	for _, name := range p {
		object, isObject := document.(map[string]any)
		if _, isField := object[name]; isObject && !isField {
			return false
		}
		var exists bool
		document, exists, _ = findValue(document, path{name})
		if !exists {
			return false
		}
	}
	return true
}

// findText returns the string or number at p as text, or "" if the value is missing or null.
func findText(document any, p path, flag string) (string, error) {
	if p == nil {
		return "", nil
	}
	value, _, err := findValue(document, p)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", flag, p.String(), err)
	}
	switch value := value.(type) {
	case nil:
		return "", nil
	case string:
		return value, nil
	case json.Number:
		return value.String(), nil
	default:
		return "", fmt.Errorf("%s %s is %s; it must be text or a number", flag, p.String(), formatJSON(value))
	}
}

func (f *fieldPaths) findTime(document any) (time.Time, error) {
	p := f.time
	if p == nil {
		return time.Time{}, nil
	}
	value, _, err := findValue(f.hideSimilar(document, p), p)
	if err != nil {
		return time.Time{}, fmt.Errorf("--time %s: %w", p.String(), err)
	}
	if value == nil {
		return time.Time{}, fmt.Errorf("there is nothing at --time %s%s", p.String(), f.suggest(document, p))
	}
	t, err := f.times.Parse(fmt.Sprint(value))
	if err != nil {
		return time.Time{}, fmt.Errorf("--time %s: %s %w", p.String(), formatJSON(value), err)
	}
	return t, nil
}

// findValue returns the value at p. Array elements are addressed by their zero-based index, and fields as
// [records.MatchName] describes.
func findValue(document any, p path) (value any, exists bool, err error) {
	value = document
	for _, name := range p {
		exists = false
		switch container := value.(type) {
		case map[string]any:
			name, err = records.MatchName(name, maps.Keys(container))
			value = container[name]
			exists = name != ""
		case []any:
			if i, err := strconv.Atoi(name); err == nil && i >= 0 && i < len(container) {
				value = container[i]
				exists = true
			}
		}
		if !exists {
			return nil, false, err
		}
	}
	return value, true, nil
}

// hasPath also returns true if the path is ambiguous, which newEvent then reports.
func hasPath(document any, p path) bool {
	_, exists, err := findValue(document, p)
	return exists || err != nil
}

// describeFields returns a suffix for a missing-path error, which lists the document's fields and suggests the closest.
// where names the document, as in "this line".
func describeFields(document any, p path, where string) string {
	const most = 20
	fields := listFields(document, nil)
	if len(fields) == 0 {
		return "; " + where + " has no fields"
	}
	text := "; " + where + " has " + formatText(shortenMessage(strings.Join(fields[:min(len(fields), most)], ", ")))
	if len(fields) > most {
		text += fmt.Sprintf(" and %d more", len(fields)-most)
	}
	if len(p) > 1 && (p[0] == "payload" || p[0] == "$") {
		p = p[1:]
	}
	if nearest, ok := findNearest(p.String(), fields); ok {
		text += " (did you mean " + shortenMessage(quoteWord(nearest)) + "?)"
	}
	return text
}

// listFields returns the paths of a document's leaf values, looking only at the first element of each array.
func listFields(value any, at path) (fields []string) {
	switch container := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(container)) {
			fields = append(fields, listFields(container[name], append(slices.Clip(at), name))...)
		}
	case []any:
		if len(container) > 0 {
			fields = listFields(container[0], append(slices.Clip(at), "0"))
		}
	}
	if len(fields) == 0 && len(at) > 0 {
		return []string{at.String()}
	}
	return fields
}

// formatJSON formats a value for an error message, truncating it if it is long.
func formatJSON(value any) string {
	const most = 60
	text := []rune(string(rheo.JSON(value)))
	if len(text) > most {
		return string(text[:most-1]) + "…"
	}
	return string(text)
}
