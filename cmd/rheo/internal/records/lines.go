package records

import (
	"bytes"
	"errors"
	"io"
	"unicode"
)

var (
	newline    = []byte("\n")
	errTooLong = errors.New("there is too much text between two values")
)

// lineReader passes text to a JSON decoder one line at a time. The decoder therefore never reads past the line in which
// a value ends or an error lies, which is how we know that line's number.
type lineReader struct {
	text    *text
	line    int    // the number of the current line
	pending []byte // the unread part of the current line; a long line is read in pieces
	buffer  []byte
	left    int   // how many more bytes Read may return
	err     error // why no more text follows
}

func (r *lineReader) Read(p []byte) (int, error) {
	if r.left <= 0 {
		r.err = errTooLong
		return 0, r.err
	}
	if err := r.fill(); err != nil {
		return 0, err
	}
	n := copy(p, r.pending)
	r.pending = r.pending[n:]
	r.left -= n
	return n, nil
}

// fill reads the next line, or the next piece of a long one, unless text is still pending.
func (r *lineReader) fill() error {
	if len(r.pending) > 0 {
		return nil
	}
	line := r.text.line
	r.buffer = r.buffer[:0]
	for r.err == nil && r.text.line == line && len(r.buffer) < bufferSize {
		var c byte
		if c, r.err = r.text.readByte(); r.err == nil {
			r.buffer = append(r.buffer, c)
		}
	}
	if len(r.buffer) == 0 && errors.Is(r.err, io.EOF) {
		return io.EOF
	}
	r.line = line
	r.pending = r.buffer
	if len(r.pending) == 0 {
		return r.err
	}
	return nil
}

// unread puts back text of the current line that Read has returned.
func (r *lineReader) unread(text []byte) {
	r.pending = append(text, r.pending...)
}

// skipSpace skips white space and empty lines, and returns the next byte without consuming it.
func (r *lineReader) skipSpace() (byte, error) {
	for {
		if err := r.fill(); err != nil {
			return 0, err
		}
		r.pending = bytes.TrimLeftFunc(r.pending, unicode.IsSpace)
		if len(r.pending) > 0 {
			return r.pending[0], nil
		}
	}
}

// readRestOfLine skips white space up to the end of the current line, and returns any other text that it finds.
func (r *lineReader) readRestOfLine() ([]byte, error) {
	for {
		if len(bytes.TrimSpace(r.pending)) > 0 {
			return r.pending, nil
		}
		r.pending = nil
		if r.text.line > r.line || errors.Is(r.err, io.EOF) {
			return nil, nil
		}
		if err := r.fill(); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
}

// isBroken reports whether reading has failed, which leaves the current line incomplete.
func (r *lineReader) isBroken() bool { return r.err != nil && !errors.Is(r.err, io.EOF) }

// findStart returns the place at which text begins, given that it ends in the current line.
func (r *lineReader) findStart(text []byte) Place {
	return Place{Line: r.line - bytes.Count(text, newline)}
}
