package records

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
)

// This file converts the input to UTF-8: it decompresses gzip, decodes other encodings, and recognizes file types that
// we can't read. It never replaces invalid bytes, because the damage would be stored permanently.

const (
	bufferSize    = 64 << 10
	byteOrderMark = "\ufeff"
)

// CheckEncoding returns an error if name is not a known encoding.
func CheckEncoding(name string) error {
	if _, err := htmlindex.Get(name); err != nil {
		return errors.New("must be an encoding such as windows-1252, windows-1251, shift_jis, gbk or euc-kr")
	}
	return nil
}

// otherFiles maps the magic bytes of unsupported file types to an explanation.
var otherFiles = map[string]string{
	"PK\x03\x04":       "a ZIP file or a workbook; unpack it, or save the sheet as CSV",
	"\xd0\xcf\x11\xe0": "a workbook; save the sheet as CSV",
	"\x28\xb5\x2f\xfd": "compressed with zstd; unpack it, or use gzip",
	"\xfd7zXZ":         "compressed with xz; unpack it, or use gzip",
	"\xff\xfe\x00\x00": "UTF-32; save it as UTF-8",
	"\x00\x00\xfe\xff": "UTF-32; save it as UTF-8",
}

// unpack decompresses source if it is gzipped.
func unpack(source io.Reader) (content *bufio.Reader, isCompressed bool, err error) {
	in := bufio.NewReaderSize(&endOnce{source: source}, bufferSize)
	if !hasPrefix(in, "\x1f\x8b") {
		return in, false, nil
	}
	unpacked, err := gzip.NewReader(in)
	return bufio.NewReaderSize(&endOnce{source: unpacked}, bufferSize), true, err
}

// openText converts the input to UTF-8 and strips any byte order mark. Input that is already UTF-8 is not validated
// here.
func openText(in *bufio.Reader, encoding string) (*bufio.Reader, error) {
	for prefix, kind := range otherFiles {
		if hasPrefix(in, prefix) {
			return nil, errors.New("this is " + kind)
		}
	}
	first, _ := in.Peek(2)
	switch {
	case len(first) < 2 || hasPrefix(in, byteOrderMark):
	case string(first) == "\xff\xfe" || first[0] != 0 && first[1] == 0:
		in = decodeUTF16(in, binary.LittleEndian)
	case string(first) == "\xfe\xff" || first[0] == 0 && first[1] != 0:
		in = decodeUTF16(in, binary.BigEndian)
	case encoding != "":
		known, err := htmlindex.Get(encoding)
		if err != nil {
			return nil, err
		}
		if name, _ := htmlindex.Name(known); name != "utf-8" {
			in = refuseReplacements(bufio.NewReader(known.NewDecoder().Reader(in)), encoding)
		}
	}
	if hasPrefix(in, byteOrderMark) {
		_, _ = in.Discard(len(byteOrderMark))
	}
	return in, nil
}

// hasPrefix peeks one byte at a time, so that it never blocks on a pipe for bytes that it doesn't need.
func hasPrefix(in *bufio.Reader, prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if start, _ := in.Peek(n); string(start) != prefix[:n] {
			return false
		}
	}
	return true
}

// endOnce makes its source's first error sticky, because bufio.Reader.Peek would otherwise consume it.
type endOnce struct {
	source io.Reader
	err    error
}

func (r *endOnce) Read(p []byte) (n int, err error) {
	if r.err == nil {
		n, r.err = r.source.Read(p)
	}
	return n, r.err
}

func invalidTextError(what string) error {
	return fmt.Errorf("%s is not valid UTF-8; name its encoding, for example with --encoding windows-1252 if it is from Excel in Western Europe or America", what)
}

// runeReader encodes the runes from next as UTF-8.
type runeReader struct {
	in   *bufio.Reader
	next func() (rune, error)
	out  bytes.Buffer
	err  error
}

func (r *runeReader) Read(p []byte) (int, error) {
	for r.err == nil && r.out.Len() < len(p) && (r.out.Len() == 0 || r.in.Buffered() > 0) {
		var c rune
		c, r.err = r.next()
		if r.err == nil {
			r.out.WriteRune(c)
		}
	}
	if r.out.Len() == 0 {
		return 0, r.err
	}
	return r.out.Read(p)
}

// decodeUTF16 fails on invalid input, which the x/text decoder would silently replace.
func decodeUTF16(in *bufio.Reader, order binary.ByteOrder) *bufio.Reader {
	errInvalid := errors.New("the text is not valid UTF-16")
	var pair [2]byte
	readUnit := func() (rune, error) {
		n, err := io.ReadFull(in, pair[:])
		if n == 1 {
			err = errInvalid
		}
		return rune(order.Uint16(pair[:])), err
	}
	return bufio.NewReaderSize(&runeReader{in: in, next: func() (rune, error) {
		high, err := readUnit()
		if err != nil || !utf16.IsSurrogate(high) {
			return high, err
		}
		low, err := readUnit()
		if c := utf16.DecodeRune(high, low); err == nil && c != utf8.RuneError {
			return c, nil
		}
		return 0, errInvalid
	}}, bufferSize)
}

// refuseReplacements fails on U+FFFD, which decoders substitute for invalid bytes.
func refuseReplacements(in *bufio.Reader, encoding string) *bufio.Reader {
	return bufio.NewReaderSize(&runeReader{in: in, next: func() (rune, error) {
		c, _, err := in.ReadRune()
		if c == utf8.RuneError {
			err = fmt.Errorf("the text is not valid %s", encoding)
		}
		return c, err
	}}, bufferSize)
}

// text reads a file byte by byte, counting lines and normalizing line endings to \n.
type text struct {
	in       *bufio.Reader
	line     int // the line of the next byte
	previous byte
}

func newText(r io.Reader) *text {
	return &text{in: bufio.NewReaderSize(r, bufferSize), line: 1, previous: '\n'}
}

func isLineEnd(c byte) bool { return c == '\n' || c == '\r' }

func (t *text) readByte() (byte, error) {
	for {
		c, err := t.in.ReadByte()
		if err != nil {
			return 0, err
		}
		previous := t.previous
		t.previous = c
		switch {
		case c == '\n' && previous == '\r':
		case isLineEnd(c):
			t.line++
			return '\n', nil
		// Concatenated files can have a byte order mark at the start of any line.
		case c == byteOrderMark[0] && isLineEnd(previous) && hasPrefix(t.in, byteOrderMark[1:]):
			_, _ = t.in.Discard(len(byteOrderMark) - 1)
		default:
			return c, nil
		}
	}
}

// readExactByte is like readByte, but preserves line endings.
func (t *text) readExactByte() (byte, error) {
	c, err := t.in.ReadByte()
	if err != nil {
		return 0, err
	}
	if c == '\r' || c == '\n' && t.previous != '\r' {
		t.line++
	}
	t.previous = c
	return c, nil
}
