package jsonfields

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// An encoder may write the same value in another way: 1.50 as 1.5, an integer as a string, a time in another zone. This
// file tells that from a value that has changed.

// Change is a value that comes back as another one.
type Change struct {
	Path string // empty for the whole document
	How  string // without the values, which may be personal data
}

// describeChange returns "" if kept is the stored value, or if nobody can tell: an empty value may be left out, and an enum may be
// stored as a number and come back as a name.
func describeChange(stored, kept any) string {
	switch stored := stored.(type) {
	case []any:
		list, isList := kept.([]any)
		switch {
		case isList && len(list) < len(stored):
			return "the list is truncated"
		case isList && len(list) > len(stored):
			return "the list gets more elements"
		}
	case bool:
		if other, isBool := kept.(bool); isBool && other != stored {
			return "the value differs"
		}
	case json.Number:
		if number, isNumber := numberOf(kept); isNumber && !isSameNumber(string(stored), number) {
			return "the number is rounded or differs"
		}
	case string:
		storedNumber, wasNumber := numberOf(stored)
		number, isNumber := numberOf(kept)
		text, isText := kept.(string)
		switch {
		case wasNumber && isNumber && !isSameNumber(storedNumber, number):
			return "the number is rounded or differs"
		case wasNumber && isNumber:
		case isText && !isSameText(stored, text):
			return "the text differs"
		}
	}
	return ""
}

// numberOf also accepts a number in a string, as Protobuf writes large integers.
func numberOf(value any) (text string, ok bool) {
	switch value := value.(type) {
	case json.Number:
		return string(value), true
	case string:
		return value, value != "" && strings.ContainsAny(value[:1], "-0123456789") && json.Valid([]byte(value))
	}
	return "", false
}

// isSameNumber accepts 0.10000000000000001 for 0.1, because some languages write each float64 with 17 digits.
func isSameNumber(stored, kept string) bool {
	if match.SameJSON([]byte(stored), []byte(kept)) {
		return true
	}
	f, err := strconv.ParseFloat(kept, 64)
	isFraction := err == nil && f > -1e15 && f < 1e15
	return isFraction && match.SameJSON([]byte(stored), strconv.AppendFloat(nil, f, 'g', 17, 64))
}

// isSameText ignores the case, as in a UUID, and the notation of times and durations.
func isSameText(stored, kept string) bool {
	if strings.EqualFold(stored, kept) {
		return true
	}
	if storedTime, err := time.Parse(time.RFC3339Nano, stored); err == nil {
		keptTime, err := time.Parse(time.RFC3339Nano, kept)
		return err == nil && keptTime.Equal(storedTime)
	}
	storedDuration, storedErr := time.ParseDuration(stored)
	keptDuration, keptErr := time.ParseDuration(kept)
	return storedErr == nil && keptErr == nil && storedDuration == keptDuration
}

// findRespelled returns the kept field that stands for a stored one with another spelling, such as OrderID for order_id, or nil.
func findRespelled(kept, stored map[string]any, name string) any {
	for keptName, value := range kept {
		_, isStored := stored[keptName]
		if !isStored && strings.EqualFold(strings.ReplaceAll(keptName, "_", ""), strings.ReplaceAll(name, "_", "")) {
			return value
		}
	}
	return nil
}
