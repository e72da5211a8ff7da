package jsonscan

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// Lookup returns the raw value at path. The data must be JSON that [Validate] accepts. Each path segment is an object
// key or an array index. If an object repeats a key, the last occurrence wins, as it does in JSON databases.
func Lookup(data []byte, path []string) (raw []byte, ok bool) {
	s := scanner{data: data}
	s.skipSpace()
	for _, segment := range path {
		if s.pos >= len(s.data) {
			return nil, false
		}
		switch s.data[s.pos] {
		case '{':
			ok = s.seekKey(segment)
		case '[':
			ok = s.seekIndex(segment)
		default:
			ok = false
		}
		if !ok {
			return nil, false
		}
	}
	start := s.pos
	s.skipValue()
	return data[start:s.pos], true
}

// seekKey advances from an object's opening brace to the value for key.
func (s *scanner) seekKey(key string) bool {
	found := -1
	s.pos++
	for s.next('}') {
		match := s.keyIs(key)
		s.skipSpace()
		s.pos++ // the colon
		s.skipSpace()
		if match {
			found = s.pos
		}
		s.skipValue()
	}
	if found >= 0 {
		s.pos = found
	}
	return found >= 0
}

func (s *scanner) seekIndex(segment string) bool {
	index, err := strconv.Atoi(segment)
	if err != nil || index < 0 || strconv.Itoa(index) != segment {
		return false
	}
	s.pos++
	for i := 0; s.next(']'); i++ {
		if i == index {
			return true
		}
		s.skipValue()
	}
	return false
}

// next advances to the start of the next member, and returns false at the closing bracket.
func (s *scanner) next(closer byte) bool {
	s.skipSpace()
	if s.isAt(',') {
		s.pos++
		s.skipSpace()
	}
	return s.pos < len(s.data) && s.data[s.pos] != closer
}

// keyIs consumes a string and reports whether it equals key.
func (s *scanner) keyIs(key string) bool {
	start := s.pos
	escaped := s.skipString()
	raw := s.data[start:s.pos]
	if !escaped {
		return string(raw[1:len(raw)-1]) == key
	}
	decoded, ok := String(raw)
	return ok && decoded == key
}

func (s *scanner) skipString() (escaped bool) {
	for s.pos++; s.pos < len(s.data); s.pos++ {
		switch s.data[s.pos] {
		case '\\':
			escaped = true
			s.pos++
		case '"':
			s.pos++
			return escaped
		}
	}
	return escaped
}

func (s *scanner) skipValue() {
	depth := 0
	for s.pos < len(s.data) {
		switch s.data[s.pos] {
		case '"':
			s.skipString()
		case '{', '[':
			depth++
			s.pos++
			continue
		case '}', ']':
			depth--
			s.pos++
		case ' ', '\t', '\n', '\r', ',', ':':
			s.pos++
			continue
		default:
			s.skipScalar()
		}
		if depth <= 0 {
			return
		}
	}
}

func (s *scanner) skipScalar() {
	for s.pos < len(s.data) {
		switch s.data[s.pos] {
		case ',', '}', ']', ' ', '\t', '\n', '\r':
			return
		}
		s.pos++
	}
}

// String decodes a raw JSON string. If raw is another kind of value, ok is false.
func String(raw []byte) (value string, ok bool) {
	if len(raw) < 2 || raw[0] != '"' {
		return "", false
	}
	plain := raw[1 : len(raw)-1]
	if bytes.IndexByte(plain, '\\') >= 0 {
		err := json.Unmarshal(raw, &value)
		return value, err == nil
	}
	return string(plain), true
}
