package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
)

type row struct {
	line  int
	cells []string
}

func (r row) countFilled() (n int) {
	for _, cell := range r.cells {
		if cell != "" {
			n++
		}
	}
	return n
}

// rowReader splits text into rows according to RFC 4180. We can't use encoding/csv, because it reads a file with CR line
// ends as one row. Unlike that package, rowReader also limits the size of a row, and trims spaces only outside quotes.
type rowReader struct {
	text      *text
	separator byte
	limit     int
	left      int // remaining byte budget for the row
	cell      []byte
}

// next returns the next non-empty row.
func (r *rowReader) next() (row, error) {
	for {
		found := row{line: r.text.line}
		r.left = r.limit
		end := r.separator
		err := error(nil)
		for end == r.separator && err == nil {
			var cell string
			cell, end, err = r.readCell()
			found.cells = append(found.cells, cell)
		}
		isEmpty := found.countFilled() == 0
		if errors.Is(err, io.EOF) && !isEmpty {
			err = nil
		}
		if err != nil || !isEmpty {
			return found, err
		}
	}
}

// readCell returns a cell, and the separator or line end that follows it.
func (r *rowReader) readCell() (cell string, end byte, err error) {
	r.cell = r.cell[:0]
	for {
		c, err := r.readByte()
		switch {
		case err != nil || c == r.separator || c == '\n':
			return string(bytes.TrimRight(r.cell, " ")), c, err
		case len(r.cell) == 0 && c == '"':
			return r.readQuoted()
		case len(r.cell) > 0 || c != ' ':
			r.cell = append(r.cell, c)
		}
	}
}

// readQuoted returns the rest of a quoted cell, preserving its line breaks.
func (r *rowReader) readQuoted() (cell string, end byte, err error) {
	for {
		c, err := r.countByte(r.text.readExactByte())
		if errors.Is(err, io.EOF) {
			err = errors.New("a quote in this CSV row is never closed; is the file cut off?")
		}
		if err != nil {
			return "", 0, err
		}
		if c == '"' {
			c, err = r.readByte()
			if c != '"' {
				for c == ' ' {
					c, err = r.readByte()
				}
				if err == nil && c != r.separator && c != '\n' {
					err = errors.New(`this CSV row has text after a closing quote; inside quotes, write "" for a quote`)
				}
				return string(r.cell), c, err
			}
		}
		r.cell = append(r.cell, c)
	}
}

func (r *rowReader) readByte() (byte, error) { return r.countByte(r.text.readByte()) }

// countByte passes a read's result through, and fails once the row is too large.
func (r *rowReader) countByte(c byte, err error) (byte, error) {
	r.left--
	if c == r.separator {
		r.left -= 4 // a cell's minimum overhead in JSON, which also bounds the number of cells
	}
	if r.left < 0 {
		return 0, fmt.Errorf("this CSV row has more than %d bytes, or a quote that is never closed", r.limit)
	}
	return c, err
}

// findSeparator returns the separator that gives the most rows the same number of cells, and how many rows that is. A
// first line such as Excel's "sep=;" takes precedence.
func findSeparator(sample []byte) (separator byte, rows int) {
	if named, ok := bytes.CutPrefix(sample, []byte("sep=")); ok && len(named) > 1 && isLineEnd(named[1]) && IsSeparator(string(named[:1])) {
		return named[0], sampleRows
	}
	separator = ','
	for _, candidate := range []byte("\t;,") { // commas lose ties, because they often occur within cells
		reader := rowReader{text: newText(bytes.NewReader(sample)), separator: candidate, limit: maxHeadBytes}
		counts := make(map[int]int)
		for row, err := reader.next(); err == nil; row, err = reader.next() {
			counts[len(row.cells)]++
			if len(row.cells) > 1 && counts[len(row.cells)] > rows {
				separator = candidate
				rows = counts[len(row.cells)]
			}
		}
	}
	return separator, rows
}

// IsSeparator reports whether text is a supported cell separator.
func IsSeparator(text string) bool { return len(text) == 1 && strings.ContainsAny(text, ",;\t|") }
