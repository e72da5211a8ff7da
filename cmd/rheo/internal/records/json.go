package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// This file splits text into JSON values without decoding them. By tracking brackets and strings, it can find the end
// of a multi-line value, and stream the elements of an array that doesn't fit in memory.

// nesting tracks JSON brackets and strings, without validating them.
type nesting struct {
	depth               int
	inString, isEscaped bool
	last                byte // the last non-space byte
}

func (n *nesting) add(c byte) {
	switch {
	case n.isEscaped:
		n.isEscaped = false
	case c == '"':
		n.inString = !n.inString
	case n.inString:
		n.isEscaped = c == '\\'
	case c == '{' || c == '[':
		n.depth++
	case c == '}' || c == ']':
		n.depth--
	case isSpace(c):
		return
	}
	n.last = c
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' }

// valueReader splits text into JSON values. A top-level value ends with the line on which its brackets close.
type valueReader struct {
	text         *text
	limit        int
	splitsArrays bool
	isGuess      bool // the format was detected, not specified
	inArray      bool
	needsElement bool // the last token in the array was a comma
	count        int  // array elements so far
	value        []byte
}

var errCutOff = errors.New("the array is never closed; is the file cut off?")

func (v *valueReader) next() (Record, error) {
	for {
		c, err := v.text.readByte()
		place := Place{Line: v.text.line}
		switch {
		case errors.Is(err, io.EOF) && v.inArray:
			return Record{Place: place}, errCutOff
		case err != nil:
			return Record{Place: place}, err
		case isSpace(c):
		case !v.inArray && v.splitsArrays && c == '[':
			v.inArray = true
		case v.inArray && c == ']' && !v.needsElement:
			v.inArray = false
		case v.inArray && (c == ']' || c == ','):
			return Record{Place: place}, errors.New("the array has an extra comma")
		default:
			if v.inArray {
				v.count++
				place.Element = v.count
			}
			if record, err := v.readValue(place, c); err != nil || len(record.JSON) > 0 {
				return record, err
			}
		}
	}
}

func (v *valueReader) readValue(place Place, c byte) (Record, error) {
	var n nesting
	var err error
	for v.value = v.value[:0]; err == nil; c, err = v.text.readByte() {
		isOutside := n.depth <= 0 && !n.inString
		switch {
		case v.inArray && isOutside && (c == ',' || c == ']'):
			v.inArray = c == ','
			v.needsElement = c == ','
			return v.finishValue(place)
		case c == '\n' && (n.inString || isOutside && !v.inArray):
			return v.finishValue(place)
		case c == '{' && !v.inArray && bytes.HasSuffix(v.value, []byte("\n")) && !strings.ContainsRune("[,:", rune(n.last)):
			return v.cutOffLine(place), nil
		case len(v.value) >= v.limit:
			return Record{Place: place}, v.describeTooLong()
		}
		n.add(c)
		v.value = append(v.value, c)
	}
	switch {
	case !errors.Is(err, io.EOF):
		return Record{Place: Place{Line: v.text.line}}, err
	case v.inArray:
		return Record{Place: place}, errCutOff
	}
	return v.finishValue(place)
}

// cutOffLine handles a truncated line in JSON Lines, which we only notice when the next object starts. It returns that
// line alone, for the caller to reject.
func (v *valueReader) cutOffLine(place Place) Record {
	line, _, _ := bytes.Cut(v.value, []byte("\n"))
	return Record{place, bytes.Clone(line)}
}

func (v *valueReader) describeTooLong() error {
	switch {
	case v.value[0] == '[' && !v.splitsArrays:
		return errors.New("the array is too large for one event; for one event per element, add --format json")
	case bytes.Contains(v.value, []byte("\n")):
		return fmt.Errorf("the value that begins here has more than %d bytes, or no end", v.limit)
	}
	return fmt.Errorf("the line has more than %d bytes, which is too much for an event", v.limit)
}

// finishValue returns the buffered value, compacted if it spans several lines, or an error for common non-JSON input.
func (v *valueReader) finishValue(place Place) (Record, error) {
	value := bytes.TrimSpace(v.value)
	switch {
	case bytes.HasPrefix(value, []byte("```")):
		return Record{Place: place}, errFence
	case bytes.HasPrefix(value, []byte("//")) || bytes.HasPrefix(value, []byte("#")):
		return Record{Place: place}, errors.New("JSON has no comments; remove this line")
	case v.isGuess && len(value) > 0 && value[0] != '{' && value[0] != '[' && bytes.ContainsAny(value, ",;\t") && !json.Valid(value):
		return Record{Place: place}, errors.New("this is not JSON; if the input is CSV, add --format csv")
	case !bytes.Contains(value, []byte("\n")):
		return Record{place, bytes.Clone(value)}, nil
	}
	var compact bytes.Buffer
	if json.Compact(&compact, value) == nil {
		return Record{place, compact.Bytes()}, nil
	}
	err := json.Unmarshal(value, new(json.RawMessage)) // unlike Compact, it reports the offset
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		place = Place{Line: place.Line + bytes.Count(value[:max(syntax.Offset-1, 0)], []byte("\n"))}
	}
	return Record{Place: place}, fmt.Errorf("this is not valid JSON: %w", err)
}

var errFence = errors.New("this is a Markdown code fence; remove it")
