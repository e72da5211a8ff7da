package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// An exported event can have a gigabyte, so a limit on its size doesn't protect us from a line that never ends: the JSON
// decoder would buffer several gigabytes before it gave up. We therefore follow the brackets of the text on its way to the
// decoder. Once a value has grown beyond maxBuffered, we refuse it if it isn't an event, as with
//
//	{"orders":[{"id":"o-1"},{"id":"o-2"}, ...
//
// If it may be one, we copy the rest to a temporary file, and let the decoder continue only after we have seen the end.

// maxBuffered is how much of a value the decoder receives before we know that the value ends.
const maxBuffered = 16 << 20

// exportReader passes text through, and fails at a value that is too long.
type exportReader struct {
	source io.Reader
	limit  int
	value  valueScanner
	rest   *os.File // the rest of a long value and some text after it, or nil
}

func (r *exportReader) Read(p []byte) (int, error) {
	if r.rest == nil && r.value.size > maxBuffered {
		if err := r.saveRest(); err != nil {
			r.removeRest()
			return 0, err
		}
	}
	if r.rest != nil {
		n, err := r.rest.Read(p)
		if !errors.Is(err, io.EOF) {
			return n, err
		}
		r.removeRest()
	}
	n, err := r.source.Read(p)
	r.value.scan(p[:n])
	return n, err
}

// saveRest copies the source to r.rest until the current value or the source ends.
func (r *exportReader) saveRest() (err error) {
	const cannotSave = "a value of more than %d bytes needs a temporary file; make room for it, or set TMPDIR: %w"
	if !r.value.hasPayload {
		return fmt.Errorf("this is not an exported event, because it has no payload in its first %d bytes; for other JSON, use rheo append", maxBuffered)
	}
	r.rest, err = os.CreateTemp("", "rheo-import-")
	if err != nil {
		return fmt.Errorf(cannotSave, maxBuffered, err)
	}
	_ = os.Remove(r.rest.Name()) // where possible, unlink it now so that a kill can't leave it behind
	piece := make([]byte, bufferSize)
	for r.value.size > maxBuffered {
		if r.value.size > r.limit {
			return fmt.Errorf("the value has more than %d bytes, which is too much for an event", r.limit)
		}
		n, readErr := r.source.Read(piece)
		r.value.scan(piece[:n])
		if _, err := r.rest.Write(piece[:n]); err != nil {
			return fmt.Errorf(cannotSave, maxBuffered, err)
		}
		if errors.Is(readErr, io.EOF) && r.value.size > maxBuffered {
			return errors.New("the value never ends; is the file cut off?")
		}
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return readErr
		}
	}
	_, err = r.rest.Seek(0, io.SeekStart)
	return err
}

func (r *exportReader) removeRest() {
	if r.rest != nil {
		_ = r.rest.Close() // the content is no longer needed
		_ = os.Remove(r.rest.Name())
		r.rest = nil
	}
}

// valueScanner finds where JSON objects end, and leaves their validation to the decoder.
type valueScanner struct {
	size       int  // bytes since the previous object ended
	hasPayload bool // the object has the field of an event or a scheduled event
	depth      int
	isInArray  bool // the objects are the elements of an array, whose bracket doesn't count towards depth
	isInString bool
	isEscaped  bool
	text       []byte // the start of the current string
}

const payloadField = "payload"

func (s *valueScanner) scan(piece []byte) {
	for _, c := range piece {
		s.size++
		switch {
		case s.isEscaped:
			s.isEscaped = false
		case s.isInString && c == '"':
			s.isInString = false
			s.hasPayload = s.hasPayload || s.depth <= 2 && bytes.EqualFold(s.text, []byte(payloadField))
		case s.isInString:
			s.isEscaped = c == '\\'
			if len(s.text) <= len(payloadField) {
				s.text = append(s.text, c)
			}
		case c == '"':
			s.isInString = true
			s.text = s.text[:0]
		case c == '[' && s.depth == 0 && !s.isInArray:
			s.isInArray = true
		case c == '{' || c == '[':
			s.depth++
		case c != '}' && c != ']':
		case s.depth > 1:
			s.depth--
		default:
			*s = valueScanner{isInArray: s.isInArray && s.depth == 1, text: s.text}
		}
	}
}
