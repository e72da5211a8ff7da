package match

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
)

// An append that repeats an ID is harmless if the content is the same, and a conflict if not. Databases reformat JSON,
// so bytes cannot decide that: {"a":1.0,"b":2} and {"b": 2, "a": 1} are the same payload.

// SameJSON reports whether two valid JSON texts have the same value. Spaces, the order of the names in an object, and the notation of
// numbers and strings do not matter.
func SameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := decodeJSON(a)
	y, errY := decodeJSON(b)
	return errX == nil && errY == nil && sameValue(x, y)
}

// Difference returns the first part of the content that differs between two events with the same ID: "key", "type" or "payload". It
// returns "" if their content is the same. Timestamp and metadata do not belong to the content.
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
