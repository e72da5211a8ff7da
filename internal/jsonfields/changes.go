package jsonfields

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// An encoder may write the same value differently: 1.50 as 1.5, an integer as a string, or a time in another zone. This
// file distinguishes such differences in notation from real changes. Throughout, "stored" is a value in the original
// document, and "kept" is that value after decoding and re-encoding.

// Change describes a value that differs after decoding and re-encoding.
type Change struct {
	Path string // empty for the whole document
	How  string // never quotes the values, which may be personal data
}

// describeChange says how kept differs from stored. It returns "" if they are equal, and also if it cannot tell,
// because an encoder may omit an empty value or turn an enum's number into its name.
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

// numberOf also accepts a number inside a string, which is how Protobuf writes large integers.
func numberOf(value any) (text string, ok bool) {
	switch value := value.(type) {
	case json.Number:
		return string(value), true
	case string:
		return value, value != "" && strings.ContainsAny(value[:1], "-0123456789") && json.Valid([]byte(value))
	}
	return "", false
}

// isSameNumber treats a stored 0.10000000000000001 as equal to 0.1, because some languages write every float64 with 17
// digits.
func isSameNumber(stored, kept string) bool {
	if match.SameJSON([]byte(stored), []byte(kept)) {
		return true
	}
	f, err := strconv.ParseFloat(kept, 64)
	isFraction := err == nil && f > -1e15 && f < 1e15
	return isFraction && match.SameJSON([]byte(stored), strconv.AppendFloat(nil, f, 'g', 17, 64))
}

// isSameText ignores differences in case (for UUIDs, for example) and in the notation of times and durations.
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

// findRespelled looks in kept for another spelling of the field name, such as OrderID for order_id, and returns its
// value or nil.
func findRespelled(kept, stored map[string]any, name string) any {
	for keptName, value := range kept {
		_, isStored := stored[keptName]
		if !isStored && strings.EqualFold(strings.ReplaceAll(keptName, "_", ""), strings.ReplaceAll(name, "_", "")) {
			return value
		}
	}
	return nil
}
