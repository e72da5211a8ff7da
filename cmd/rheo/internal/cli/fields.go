package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// fieldPaths says where a line of input has the fields of its event. An empty path means nowhere.
type fieldPaths struct {
	id, key, eventType, time path
	times                    timeReader
}

// path leads to a value in a JSON document, as in "properties.net". A backslash before a dot makes it part of a name.
type path []string

// String implements [github.com/spf13/pflag.Value].
func (p *path) String() string { return strings.Join(*p, ".") }

// Type implements [github.com/spf13/pflag.Value].
func (*path) Type() string { return "PATH" }

// Set implements [github.com/spf13/pflag.Value].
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
		return errors.New("must be names with dots between them, such as properties.id")
	}
	return nil
}

// newEvent returns the event for a line of input. If the line is not JSON, it leaves it to the client to say so.
func (f *fieldPaths) newEvent(text []byte) (rheo.Event, error) {
	e := rheo.Event{Payload: text}
	if f.id == nil && f.key == nil && f.eventType == nil && f.time == nil {
		return e, nil
	}
	document, ok := decodeJSON(text)
	if !ok {
		return e, nil
	}
	var err error
	if e.ID, err = findText(document, f.id, "--id"); err != nil {
		return rheo.Event{}, err
	}
	if f.id != nil && e.ID == "" {
		return rheo.Event{}, fmt.Errorf("there is nothing at --id %s", f.id.String())
	}
	if e.Key, err = findText(document, f.key, "--key"); err != nil {
		return rheo.Event{}, err
	}
	if e.Type, err = findText(document, f.eventType, "--type"); err != nil {
		return rheo.Event{}, err
	}
	e.Timestamp, err = findTime(document, f.time, f.times)
	return e, err
}

// findText returns the text at the path, or a number as it is written. If there is nothing or null, it returns "".
func findText(document any, p path, flag string) (string, error) {
	if p == nil {
		return "", nil
	}
	switch value := findValue(document, p).(type) {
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

// findTime returns the time at the path.
func findTime(document any, p path, times timeReader) (time.Time, error) {
	if p == nil {
		return time.Time{}, nil
	}
	value := findValue(document, p)
	if value == nil {
		return time.Time{}, fmt.Errorf("there is nothing at --time %s", p.String())
	}
	t, err := times.parseTime(fmt.Sprint(value))
	if err != nil {
		return time.Time{}, fmt.Errorf("--time %s: %s %w", p.String(), formatJSON(value), err)
	}
	return t, nil
}

// findValue returns the value at the path, or nil if there is none. In a list, a name is an index that counts from 0.
func findValue(value any, p path) any {
	for _, name := range p {
		switch container := value.(type) {
		case map[string]any:
			value = container[name]
		case []any:
			i, err := strconv.Atoi(name)
			if err != nil || i < 0 || i >= len(container) {
				return nil
			}
			value = container[i]
		default:
			return nil
		}
	}
	return value
}

// formatJSON returns the beginning of a value, for a message.
func formatJSON(value any) string {
	const most = 60
	text := []rune(string(rheo.JSON(value)))
	if len(text) > most {
		return string(text[:most-1]) + "…"
	}
	return string(text)
}
