// Package jsonscan scans JSON without decoding it. Every append validates its payloads, and a filter may need one field
// of every event, so decoding into maps would be too slow. The package checks that a text is JSON that every store can
// return unchanged, and finds the value at a path:
//
//	Validate(`{"total":1e999}`) → an error, because the number overflows a float64
//	Lookup(`{"items":[{"id":7}]}`, ["items", "0", "id"]) → `7`
package jsonscan

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"
)

// MaxDepth is how deeply arrays and objects may nest. MongoDB allows 100 levels, and the store needs some of them for
// itself.
const MaxDepth = 64

var errEnd = errors.New("unexpected end of JSON")

// Validate returns an error unless data is JSON that every store preserves faithfully. In addition to RFC 8259, it
// requires valid UTF-8, no NUL characters, no lone surrogates, numbers within the range of a float64, and nesting
// within [MaxDepth].
func Validate(data []byte) error {
	s := scanner{data: data}
	s.skipSpace()
	if err := s.scanValue(0); err != nil {
		return fmt.Errorf("%w (at byte %d)", err, s.pos)
	}
	s.skipSpace()
	if s.pos < len(data) {
		return fmt.Errorf("unexpected %q after the value (at byte %d)", data[s.pos], s.pos)
	}
	return nil
}

// ValidateText checks only the strings in data, which must be JSON, by the rules of [Validate]. Call it on input for
// encoding/json, which silently replaces invalid UTF-8 and lone surrogates, so that different strings become equal.
func ValidateText(data []byte) error {
	s := scanner{data: data}
	for {
		quote := bytes.IndexByte(data[s.pos:], '"')
		if quote < 0 {
			return nil
		}
		s.pos += quote
		if err := s.scanString(); err != nil {
			return fmt.Errorf("%w (at byte %d)", err, s.pos)
		}
	}
}

type scanner struct {
	data []byte
	pos  int
}

func (s *scanner) skipSpace() {
	for s.pos < len(s.data) {
		switch s.data[s.pos] {
		case ' ', '\t', '\n', '\r':
			s.pos++
		default:
			return
		}
	}
}

func (s *scanner) scanValue(depth int) error {
	if s.pos >= len(s.data) {
		return errEnd
	}
	c := s.data[s.pos]
	switch {
	case c == '{':
		return s.scanObject(depth + 1)
	case c == '[':
		return s.scanArray(depth + 1)
	case c == '"':
		return s.scanString()
	case c == '-' || c >= '0' && c <= '9':
		return s.scanNumber()
	case c == 't':
		return s.scanLiteral("true")
	case c == 'f':
		return s.scanLiteral("false")
	case c == 'n':
		return s.scanLiteral("null")
	default:
		return fmt.Errorf("unexpected %q where a value should start", c)
	}
}

func (s *scanner) scanLiteral(word string) error {
	if len(s.data)-s.pos < len(word) || string(s.data[s.pos:s.pos+len(word)]) != word {
		return fmt.Errorf("malformed literal, want %s", word)
	}
	s.pos += len(word)
	return nil
}

func (s *scanner) scanObject(depth int) error {
	return s.scanMembers(depth, '}', func() error {
		if s.pos >= len(s.data) {
			return errEnd
		}
		if s.data[s.pos] != '"' {
			return fmt.Errorf("unexpected %q where an object key should start", s.data[s.pos])
		}
		if err := s.scanString(); err != nil {
			return err
		}
		s.skipSpace()
		if s.pos >= len(s.data) || s.data[s.pos] != ':' {
			return errors.New("missing ':' after an object key")
		}
		s.pos++
		s.skipSpace()
		return s.scanValue(depth)
	})
}

func (s *scanner) scanArray(depth int) error {
	return s.scanMembers(depth, ']', func() error { return s.scanValue(depth) })
}

func (s *scanner) scanMembers(depth int, closer byte, member func() error) error {
	if depth > MaxDepth {
		return fmt.Errorf("nested deeper than %d levels", MaxDepth)
	}
	s.pos++
	s.skipSpace()
	if s.pos < len(s.data) && s.data[s.pos] == closer {
		s.pos++
		return nil
	}
	for {
		if err := member(); err != nil {
			return err
		}
		s.skipSpace()
		if s.pos >= len(s.data) {
			return errEnd
		}
		switch s.data[s.pos] {
		case closer:
			s.pos++
			return nil
		case ',':
			s.pos++
			s.skipSpace()
		default:
			return fmt.Errorf("unexpected %q, want ',' or %q", s.data[s.pos], closer)
		}
	}
}

func (s *scanner) scanString() error {
	s.pos++
	for {
		for s.pos < len(s.data) && plain[s.data[s.pos]] {
			s.pos++
		}
		if s.pos == len(s.data) {
			return errEnd
		}
		c := s.data[s.pos]
		switch {
		case c == '"':
			s.pos++
			return nil
		case c == '\\':
			if err := s.scanEscape(); err != nil {
				return err
			}
		case c < 0x20:
			return fmt.Errorf("control character %#x inside a string", c)
		default:
			r, size := utf8.DecodeRune(s.data[s.pos:])
			if r == utf8.RuneError && size == 1 {
				return errors.New("string is not valid UTF-8")
			}
			s.pos += size
		}
	}
}

// plain marks the bytes that need no further checks inside a string: all of ASCII except control characters, the quote
// and the backslash.
var plain = func() (table [256]bool) {
	for c := 0x20; c < utf8.RuneSelf; c++ {
		table[c] = c != '"' && c != '\\'
	}
	return table
}()

func (s *scanner) scanEscape() error {
	if s.pos+1 >= len(s.data) {
		return errEnd
	}
	switch s.data[s.pos+1] {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		s.pos += 2
		return nil
	case 'u':
		return s.unicodeEscape()
	default:
		return fmt.Errorf("unknown escape \\%c", s.data[s.pos+1])
	}
}

func (s *scanner) unicodeEscape() error {
	r, ok := hex4(s.data[s.pos:])
	switch {
	case !ok:
		return errors.New("malformed \\u escape")
	case r == 0:
		return errors.New("string holds a NUL character")
	case r < 0xD800 || r > 0xDFFF:
		s.pos += 6
		return nil
	}
	low, ok := hex4(s.data[s.pos+6:])
	if r > 0xDBFF || !ok || low < 0xDC00 || low > 0xDFFF {
		return errors.New("string holds a lone surrogate")
	}
	s.pos += 12
	return nil
}

// hex4 parses the \uXXXX escape at the start of b.
func hex4(b []byte) (rune, bool) {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b[2:6]), 16, 16)
	return rune(n), err == nil
}

func (s *scanner) scanNumber() error {
	start := s.pos
	if s.data[s.pos] == '-' {
		s.pos++
	}
	whole := s.skipDigits()
	if whole == 0 {
		return errors.New("malformed number")
	}
	if first := s.data[s.pos-whole]; first == '0' && whole > 1 {
		return errors.New("number with a leading zero")
	}
	plain := true
	if s.isAt('.') {
		s.pos++
		plain = false
		if s.skipDigits() == 0 {
			return errors.New("malformed number")
		}
	}
	mantissa := s.data[start:s.pos]
	if s.isAt('e') || s.isAt('E') {
		s.pos++
		plain = false
		if s.isAt('+') || s.isAt('-') {
			s.pos++
		}
		if s.skipDigits() == 0 {
			return errors.New("malformed number")
		}
	}
	if plain && s.pos-start < 300 {
		return nil
	}
	f, err := strconv.ParseFloat(string(s.data[start:s.pos]), 64)
	vanished := f == 0 && bytes.ContainsAny(mantissa, "123456789")
	if err != nil || math.IsInf(f, 0) || vanished {
		return errors.New("number out of range, the limit is that of a float64")
	}
	return checkDigits(mantissa, s.data[start+len(mantissa):s.pos], f == 0)
}

// checkDigits rejects a number that PostgreSQL cannot store, or would print with thousands of zeros.
func checkDigits(mantissa, exponent []byte, isZero bool) error {
	const (
		maxExponent = 400
		maxDecimals = 16_383
	)
	var power int64
	if len(exponent) > 0 {
		power, _ = strconv.ParseInt(string(exponent[1:]), 10, 32) // saturates on overflow
	}
	_, decimals, _ := bytes.Cut(mantissa, []byte("."))
	switch {
	case isZero && (power > maxExponent || power < -maxExponent):
		return errors.New("number out of range, the limit is that of a float64")
	case int64(len(decimals))-power > maxDecimals:
		return fmt.Errorf("number with more than %d decimals", maxDecimals)
	}
	return nil
}

func (s *scanner) isAt(c byte) bool { return s.pos < len(s.data) && s.data[s.pos] == c }

func (s *scanner) skipDigits() int {
	start := s.pos
	for s.pos < len(s.data) && s.data[s.pos] >= '0' && s.data[s.pos] <= '9' {
		s.pos++
	}
	return s.pos - start
}
