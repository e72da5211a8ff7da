package rheo

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo/internal/jsonscan"
	"github.com/rheo-go/rheo/store"
)

// Databases have different limits: PostgreSQL rejects NUL characters, and MySQL limits the length of an index key. The
// client enforces the strictest limits for all stores, so that events can be copied between any two stores, and an
// in-memory test fails wherever production would.
//
// For appends from SQL, pgstore's event_problem.sql and name_problem.sql duplicate these checks and their messages.
// TestSQLHasTheLimitsOfGo compares them.

var (
	minTimestamp = time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC)
	endTimestamp = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)
)

// checkName validates a name that is shown to people, such as that of a stream, group or event type.
func checkName(field, name string) error {
	if name == "" || len(name) > store.MaxNameBytes {
		return invalidf(field, "has %d bytes, must have 1 to %d", len(name), store.MaxNameBytes)
	}
	if isPrintableASCII(name) {
		return nil
	}
	if !utf8.ValidString(name) {
		return invalidf(field, "must be valid UTF-8")
	}
	for _, r := range name {
		if isHidden(r) {
			return invalidf(field, "holds %U, must be printable characters", r)
		}
	}
	return nil
}

// hiddenCharacters lists the ranges that names may not contain: control, format, separator and private-use characters,
// and spaces other than U+0020. The list is hard-coded so that every Go version accepts the same names, even if they
// use characters from a newer Unicode version. Keep it in sync with PostgreSQL's name_problem function.
var hiddenCharacters = []struct{ first, last rune }{
	{0x0000, 0x001F},
	{0x007F, 0x00A0},
	{0x00AD, 0x00AD},
	{0x0600, 0x0605},
	{0x061C, 0x061C},
	{0x06DD, 0x06DD},
	{0x070F, 0x070F},
	{0x0890, 0x0891},
	{0x08E2, 0x08E2},
	{0x1680, 0x1680},
	{0x180E, 0x180E},
	{0x2000, 0x200F},
	{0x2028, 0x202F},
	{0x205F, 0x206F},
	{0x3000, 0x3000},
	{0xE000, 0xF8FF},
	{0xFDD0, 0xFDEF},
	{0xFEFF, 0xFEFF},
	{0xFFF0, 0xFFFB},
	{0xFFFE, 0xFFFF},
	{0x110BD, 0x110BD},
	{0x110CD, 0x110CD},
	{0x13430, 0x1343F},
	{0x1BCA0, 0x1BCA3},
	{0x1D173, 0x1D17A},
	{0x40000, 0xE00FF},
	{0xE01F0, 0x10FFFF},
}

func isHidden(r rune) bool {
	for _, hidden := range hiddenCharacters {
		if r <= hidden.last {
			return r >= hidden.first
		}
	}
	return false
}

func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

func checkText(field, s string, limit int) error {
	switch {
	case len(s) > limit:
		return invalidf(field, "has %d bytes, the limit is %d", len(s), limit)
	case !utf8.ValidString(s):
		return invalidf(field, "must be valid UTF-8")
	case strings.IndexByte(s, 0) >= 0:
		return invalidf(field, "holds a NUL character")
	}
	return nil
}

func checkMetadata(metadata map[string]string) error {
	total := 0
	for name, value := range metadata {
		if err := checkName("metadata name", name); err != nil {
			return err
		}
		if err := checkText("metadata["+name+"]", value, store.MaxMetadataBytes); err != nil {
			return err
		}
		total += len(name) + len(value)
	}
	if total > store.MaxMetadataBytes {
		return invalidf("metadata", "has %d bytes, the limit is %d", total, store.MaxMetadataBytes)
	}
	return nil
}

func checkPayload(payload json.RawMessage, limit int) error {
	if message, failed := bytes.CutPrefix(payload, []byte(notJSON)); failed {
		return invalidf("payload", "cannot be encoded: %s", string(message))
	}
	if len(payload) > limit {
		return invalidf("payload", "has %d bytes, the limit is %d", len(payload), limit)
	}
	if err := jsonscan.Validate(payload); err != nil {
		if !utf8.Valid(payload) || bytes.ContainsFunc(payload, func(r rune) bool { return r < '\t' }) {
			return fmt.Errorf("%w: payload must be JSON: %w; encode Protobuf with protojson, and other bytes with rheo.JSON", ErrInvalid, err)
		}
		return fmt.Errorf("%w: payload must be JSON: %w", ErrInvalid, err)
	}
	return nil
}

func checkTimestamp(t time.Time) error {
	if t.Before(minTimestamp) || !t.Before(endTimestamp) {
		return invalidf("timestamp", "must be in the years 1 to 9999")
	}
	return nil
}

func checkRange(field string, n, low, high int64) error {
	if n < low || n > high {
		return invalidf(field, "is %d, must be %d to %d", n, low, high)
	}
	return nil
}

// storedTime rounds t down to the microsecond precision that all stores use, in UTC.
func storedTime(t time.Time) time.Time {
	return t.UTC().Truncate(time.Microsecond)
}

// checkLeaseDuration accepts 0 for the default.
func checkLeaseDuration(field string, d time.Duration) error {
	const (
		least = 10 * time.Millisecond
		most  = 24 * time.Hour
	)
	if d != 0 && (d < least || d > most) {
		return invalidf(field, "is %v, must be %v to %v", d, least, most)
	}
	return nil
}
