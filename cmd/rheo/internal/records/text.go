package records

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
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

func isUTF16(encoding string) bool {
	known, err := htmlindex.Get(encoding)
	if err != nil {
		return false
	}
	name, _ := htmlindex.Name(known)
	return name == "utf-16le" || name == "utf-16be"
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

// openText converts the input to UTF-8. A byte order mark overrides the encoding, which is UTF-8 if it is empty. Input
// that is already UTF-8 is not validated here.
func openText(in *bufio.Reader, encoding string) (*bufio.Reader, error) {
	for prefix, kind := range otherFiles {
		if hasPrefix(in, prefix) {
			return nil, errors.New("this is " + kind)
		}
	}
	var decoder transform.Transformer = transform.Nop
	if encoding != "" {
		known, err := htmlindex.Get(encoding)
		if err != nil {
			return nil, err
		}
		decoder = known.NewDecoder()
	}
	// BOMOverride waits for three bytes, but a pipe's first line can be as short as "1\n".
	if first, _ := in.Peek(2); !bytes.ContainsAny(first, "\r\n") {
		decoder = unicode.BOMOverride(decoder)
	}
	return bufio.NewReaderSize(transform.NewReader(in, strictDecoder{decoder}), bufferSize), nil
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

var (
	errUndecodable = errors.New("the text is not valid in its encoding; check --encoding, or save the file as UTF-8")
	errNUL         = errors.New("the text has a NUL character; if it is UTF-16 without a byte order mark, add --encoding utf-16le or --encoding utf-16be")
)

// strictDecoder fails where its decoder replaces invalid bytes with U+FFFD, and at a NUL, which no payload may contain.
type strictDecoder struct{ transform.Transformer }

func (d strictDecoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	if at := bytes.Index(dst[:nDst], []byte("\ufffd")); at >= 0 && !isLossless(src[:nSrc], dst[:nDst]) {
		nDst = at
		err = errUndecodable
	}
	if at := bytes.IndexByte(dst[:nDst], 0); at >= 0 {
		nDst = at
		err = errNUL
	}
	return nDst, nSrc, err
}

// isLossless reports whether text encodes back to source, which then has a U+FFFD of its own.
func isLossless(source, text []byte) bool {
	littleEndian := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	bigEndian := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	for _, candidate := range []transform.Transformer{transform.Nop, littleEndian.NewEncoder(), bigEndian.NewEncoder()} {
		encoded, _, err := transform.Bytes(candidate, text)
		if err == nil && bytes.HasSuffix(source, encoded) { // source may start with a byte order mark
			return true
		}
	}
	return false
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
