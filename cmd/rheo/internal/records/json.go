package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

var (
	errCutOff = errors.New("the array is never closed; is the file cut off?")
	errFence  = errors.New("this is a Markdown code fence; remove it")
)

// valueReader reads JSON values one by one, so that an array doesn't have to fit in memory.
type valueReader struct {
	lines        lineReader
	limit        int
	splitsArrays bool
	isGuess      bool          // the format was detected, not specified
	array        *json.Decoder // the array whose elements are being read, or nil
	count        int           // array elements so far
}

func (v *valueReader) next() (Record, error) {
	for {
		v.lines.left = v.limit + 1 // only the byte after a number shows where it ends
		if v.array != nil && v.array.More() {
			return v.readElement()
		}
		if v.array != nil {
			if err := v.closeArray(); err != nil {
				return v.fail(err)
			}
		}
		first, err := v.lines.skipSpace()
		if err != nil {
			return v.fail(err)
		}
		v.lines.left = v.limit + 1
		decoder := json.NewDecoder(&v.lines)
		if first != '[' || !v.splitsArrays {
			return v.readValue(decoder)
		}
		if _, err := decoder.Token(); err != nil {
			return v.fail(err)
		}
		v.array = decoder
	}
}

// readValue reads a top-level value. Nothing may follow it in its line, or 2026-03-14 would be read as three numbers.
func (v *valueReader) readValue(decoder *json.Decoder) (Record, error) {
	record, err := v.decode(decoder)
	if err != nil {
		return record, err
	}
	v.lines.unread(readBuffered(decoder))
	rest, err := v.lines.readRestOfLine()
	switch {
	case err != nil:
		return v.fail(err)
	case len(rest) == 0:
		return record, nil
	}
	return v.fail(v.describeInvalid(append(record.JSON, rest...), errors.New("the line goes on after the value")))
}

// readElement returns an element only once it has seen what follows, because a number might be cut off.
func (v *valueReader) readElement() (Record, error) {
	record, err := v.decode(v.array)
	v.count++
	record.Element = v.count
	if err != nil {
		return record, err
	}
	v.lines.left = v.limit
	v.array.More() // reads up to the next token
	next, err := skipJSONSpace(v.array.Buffered())
	switch {
	case err != nil && v.lines.isBroken():
		return v.fail(v.lines.err)
	case err != nil:
		return Record{Place: record.Place}, errCutOff
	case next != ',' && next != ']':
		return v.fail(errors.New("this is not valid JSON: an element of the array is followed by neither a comma nor ]"))
	}
	return record, nil
}

func (v *valueReader) closeArray() error {
	_, err := v.array.Token()
	switch {
	case errors.Is(err, io.EOF):
		return errCutOff
	case isSyntaxError(err):
		return fmt.Errorf("this is not valid JSON: %w", err)
	}
	v.lines.unread(readBuffered(v.array))
	v.array = nil
	return err
}

// decode returns the next value, compacted if it spans several lines.
func (v *valueReader) decode(decoder *json.Decoder) (Record, error) {
	var value json.RawMessage
	if err := decoder.Decode(&value); err != nil {
		return v.describeFailure(bytes.TrimLeft(readBuffered(decoder), jsonSpace), err)
	}
	record := Record{Place: v.lines.findStart(value), JSON: value}
	switch {
	case len(value) > v.limit:
		return Record{Place: record.Place}, v.describeTooLong(value)
	case record.Line == v.lines.line:
		return record, nil
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, value)
	return Record{record.Place, compact.Bytes()}, err
}

// describeFailure explains why the decoder failed after it had read text.
func (v *valueReader) describeFailure(text []byte, err error) (Record, error) {
	start := Record{Place: v.lines.findStart(bytes.TrimSuffix(text, newline))}
	lastLine := text[bytes.LastIndexByte(bytes.TrimSuffix(text, newline), '\n')+1:]
	switch {
	case errors.Is(err, errTooLong):
		return start, v.describeTooLong(text)
	case v.lines.isBroken():
		return v.fail(v.lines.err)
	case !isSyntaxError(err) && v.array != nil:
		return start, errCutOff
	case !isSyntaxError(err):
		return start, v.describeInvalid(text, errors.New("the value never ends; is the file cut off?"))
	case v.array != nil && bytes.IndexAny(text, ",]") == 0:
		return v.fail(errors.New("the array has an extra comma"))
	case v.array == nil && start.Line < v.lines.line && lastLine[0] == '{': // the next of JSON Lines has begun
		return start, errors.New("this is not valid JSON: the value never ends; is the line cut off?")
	}
	return v.fail(v.describeInvalid(text, err))
}

// describeInvalid recognizes common input that is not JSON.
func (v *valueReader) describeInvalid(text []byte, cause error) error {
	switch {
	case bytes.HasPrefix(text, []byte("```")):
		return errFence
	case bytes.HasPrefix(text, []byte("//")) || bytes.HasPrefix(text, []byte("#")):
		return errors.New("JSON has no comments; remove this line")
	case v.isGuess && v.array == nil && bytes.IndexAny(text, "{[") != 0 && bytes.ContainsAny(text, ",;\t"):
		return errors.New("this is not JSON; if the input is CSV, add --format csv")
	}
	return fmt.Errorf("this is not valid JSON: %w", cause)
}

func (v *valueReader) describeTooLong(text []byte) error {
	switch {
	case bytes.HasPrefix(text, []byte("[")) && !v.splitsArrays:
		return errors.New("the array is too large for one event; for one event per element, add --format json")
	case bytes.Contains(bytes.TrimSuffix(text, newline), newline):
		return fmt.Errorf("the value that begins here has more than %d bytes, or no end", v.limit)
	}
	return fmt.Errorf("the line has more than %d bytes, which is too much for an event", v.limit)
}

// fail locates err in the line that was read last.
func (v *valueReader) fail(err error) (Record, error) {
	return Record{Place: Place{Line: v.lines.line}}, err
}

func isSyntaxError(err error) bool {
	var syntax *json.SyntaxError
	return errors.As(err, &syntax)
}

// readBuffered returns the text that the decoder has read, but not consumed.
func readBuffered(decoder *json.Decoder) []byte {
	var text bytes.Buffer
	_, _ = io.Copy(&text, decoder.Buffered()) // copying within memory can't fail
	return text.Bytes()
}

const jsonSpace = " \t\r\n"

// skipJSONSpace returns the first byte that is not white space.
func skipJSONSpace(in io.Reader) (byte, error) {
	var c [1]byte
	for {
		_, err := io.ReadFull(in, c[:])
		if err != nil || !bytes.ContainsAny(c[:], jsonSpace) {
			return c[0], err
		}
	}
}
