package match

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
)

// An append that repeats an ID is a harmless duplicate if the content is the same, and a conflict otherwise. Comparing
// bytes is not enough, because databases reformat JSON: {"a":1.0,"b":2} and {"b": 2, "a": 1} are the same payload.

// SameJSON reports whether two valid JSON texts have the same value. It ignores white space, the order of object keys,
// and the notation of numbers and strings.
func SameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := decodeJSON(a)
	y, errY := decodeJSON(b)
	return errX == nil && errY == nil && sameValue(x, y)
}

// Difference compares two events with the same ID, and returns the first part that differs: "key", "type" or "payload".
// It returns "" if all three are equal. Timestamps and metadata are not compared.
func Difference(a, b *Event) string {
	switch {
	case a.Key != b.Key:
		return "key"
	case a.Type != b.Type:
		return "type"
	case !SameJSON(a.Payload, b.Payload):
		return "payload"
	}
	return ""
}

func decodeJSON(text []byte) (value any, err error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&value)
	return value, err
}

func sameValue(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, sameValue)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameValue)
	default:
		return equalScalars(a, b)
	}
}
