package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// This file converts CSV and TSV rows to JSON objects, after sampling a few rows to detect the separator and the
// header:
//
//	id,total
//	1041,12.50   →   {"id":"1041","total":"12.50"}

// TableOptions says how to read CSV and TSV.
type TableOptions struct {
	// Separator must satisfy [IsSeparator]. Default: detected from the content.
	Separator string
	// HeaderLine is the line with the column names. If it is set, every later row is a record, even if it looks like a
	// repeated header or totals. Default: detected from the content.
	HeaderLine int
	// Numbers names the numeric columns. All other cells are strings, so that 01234 keeps its leading zero.
	Numbers []string
	// Decimal is "point" or "comma". Default: "point" in a comma-separated file; otherwise ambiguous numbers are
	// rejected.
	Decimal string
}

// sampleRows is how many rows we use to detect the separator and the header.
const sampleRows = 20

type table struct {
	TableOptions
	reader  *Reader
	rows    rowReader
	sample  []row // rows that were read ahead
	end     error // the error or EOF that follows the sample
	endLine int
	skipped int // the line of the last row above HeaderLine, or 0

	header   row
	names    [][]byte // the column names, JSON-encoded
	isNumber []bool
	needed   int // the number of cells up to the last named column
	repeated bool
}

func newTable(r *Reader, h *head, format string) *table {
	t := &table{TableOptions: r.options.Table, reader: r, rows: rowReader{text: h.replay(), limit: r.options.MaxBytes}}
	switch {
	case t.Separator != "":
		t.rows.separator = t.Separator[0]
	case format == TSV:
		t.rows.separator = '\t'
	default:
		t.rows.separator, _ = findSeparator(h.text)
	}
	if t.Decimal == "" && t.rows.separator == ',' {
		t.Decimal = "point"
	}
	return t
}

func (t *table) next() (Record, error) {
	if t.names == nil {
		if line, err := t.readHeader(); err != nil {
			return Record{Place: Place{Line: line}}, err
		}
	}
	for {
		r, err := t.nextRow()
		record := Record{Place: Place{Line: r.line}}
		switch {
		case err != nil:
		case t.HeaderLine == 0 && slices.Equal(r.cells, t.header.cells):
			if !t.repeated {
				t.reader.addNote("Rows that repeat the header were skipped, first in line %d.", r.line)
			}
			t.repeated = true
			continue
		case t.HeaderLine == 0 && t.isTotals(r):
			err = fmt.Errorf("the last CSV row looks like totals; remove it, or add --header-line %d to take each row", t.header.line)
		default:
			record.JSON, err = t.encodeRow(r)
		}
		return record, err
	}
}

func (t *table) nextRow() (row, error) {
	t.readAhead(1)
	if len(t.sample) == 0 {
		return row{line: t.endLine}, t.end
	}
	r := t.sample[0]
	t.sample = t.sample[1:]
	return r, nil
}

func (t *table) readAhead(n int) {
	for len(t.sample) < n && t.end == nil {
		r, err := t.rows.next()
		if err == nil {
			err = t.checkText(r)
		}
		switch {
		case err != nil:
			t.end = err
			t.endLine = r.line
		case r.line < t.HeaderLine:
			t.skipped = r.line
		default:
			t.sample = append(t.sample, r)
		}
	}
}

// checkText rejects a row that was read in the wrong encoding.
func (t *table) checkText(r row) error {
	isWholeFile := t.rows.text.line == 1
	switch {
	case slices.ContainsFunc(r.cells, func(cell string) bool { return !utf8.ValidString(cell) }):
		return invalidTextError("this CSV")
	case isWholeFile && slices.ContainsFunc(r.cells, t.hasMisreadLineBreak):
		return errors.New("this CSV has no line break in its encoding; check --encoding, which for UTF-16 is either utf-16le or utf-16be")
	}
	return nil
}

// hasMisreadLineBreak exists because UTF-16 accepts almost any bytes, but turns the line breaks of another byte order or
// encoding into other characters. The whole file would then pass for the header of an empty table.
func (t *table) hasMisreadLineBreak(cell string) bool {
	const swappedLineBreaks = "\u0a00\u0d00"
	hasLineFeedByte := func(c rune) bool { return c>>8 == '\n' || c&0xff == '\n' }
	return strings.ContainsAny(cell, swappedLineBreaks) || isUTF16(t.reader.options.Encoding) && strings.ContainsFunc(cell, hasLineFeedByte)
}

var totalsWord = regexp.MustCompile(`(?i)^(grand total|totals?|totale|totaal|sum|summe|suma|gesamt|gesamtergebnis|итого|合計|合计|합계):?$`)

func (t *table) isTotals(r row) bool {
	first := r.cells[slices.IndexFunc(r.cells, func(cell string) bool { return cell != "" })]
	if r.countFilled() >= t.needed || !totalsWord.MatchString(first) {
		return false
	}
	t.readAhead(1)
	return len(t.sample) == 0
}

// readHeader finds and validates the header. On failure, it also returns the offending line.
func (t *table) readHeader() (line int, err error) {
	t.readAhead(sampleRows)
	if errors.Is(t.end, io.EOF) && len(t.sample) == 0 && t.skipped > 0 {
		return t.skipped, fmt.Errorf("--header-line is %d, but the last row is in line %d", t.HeaderLine, t.skipped)
	}
	if t.end != nil && (len(t.sample) == 0 || !errors.Is(t.end, io.EOF)) {
		return t.endLine, t.end
	}
	if t.HeaderLine == 0 {
		if line, err := t.skipTitle(); err != nil {
			return line, err
		}
	}
	t.header = t.sample[0]
	t.sample = t.sample[1:]
	if err := t.nameColumns(); err != nil {
		return t.header.line, err
	}
	for _, r := range t.sample { // catch a wrong header before any piped row is appended
		if err := t.checkWidth(r); err != nil {
			return r.line, err
		}
	}
	if len(t.sample) == 0 {
		t.reader.addNote("The table has a header, but no rows.")
	}
	t.noteNumbers()
	return 0, nil
}

func (t *table) nameColumns() error {
	cells := t.header.cells
	t.isNumber = make([]bool, len(cells))
	seen := make(map[string]int)
	for i, name := range cells {
		name = strings.TrimSpace(name)
		if name != "" {
			t.needed = i + 1
		} else {
			name = fmt.Sprint("column_", i+1)
		}
		if first, ok := seen[name]; ok {
			return fmt.Errorf("columns %d and %d of this CSV header are both named %q; rename one, or name the header with --header-line", first+1, i+1, name)
		}
		seen[name] = i
		t.names = append(t.names, appendString(nil, name))
	}
	for _, wanted := range t.Numbers {
		name, err := MatchName(wanted, maps.Keys(seen))
		if err != nil {
			return fmt.Errorf("--number %s: %w", wanted, err)
		}
		if name == "" {
			return fmt.Errorf("--number %s: there is no such column, only %s", wanted, bytes.Join(t.names[:t.needed], []byte(", ")))
		}
		t.isNumber[seen[name]] = true
	}
	return nil
}

// checkWidth rejects a row that doesn't fit the header. In a detected header, only the first column may have values but
// no name, like a data frame's index.
func (t *table) checkWidth(r row) error {
	const advice = "if that is not the header, add --header-line"
	if strings.HasPrefix(r.cells[0], "```") {
		return errFence
	}
	if len(r.cells) < t.needed {
		return fmt.Errorf("this CSV row has only %d of the %d columns that line %d names; %s", len(r.cells), t.needed, t.header.line, advice)
	}
	for i, cell := range r.cells {
		if cell != "" && (i >= len(t.names) || i > 0 && t.header.cells[i] == "" && t.HeaderLine == 0) {
			return fmt.Errorf("this CSV row has a value in column %d, which has no name in line %d; %s", i+1, t.header.line, advice)
		}
	}
	return nil
}

func (t *table) encodeRow(r row) ([]byte, error) {
	if err := t.checkWidth(r); err != nil {
		return nil, err
	}
	object := []byte{'{'}
	for i, cell := range r.cells[:min(len(r.cells), len(t.names))] {
		if cell == "" && t.header.cells[i] == "" {
			continue
		}
		object = append(append(object, t.names[i]...), ':')
		if t.isNumber[i] {
			number, err := parseNumber(cell, t.Decimal)
			if err != nil {
				return nil, fmt.Errorf("%q in the column %s %w", cell, t.names[i], err)
			}
			object = append(object, number...)
		} else {
			object = appendString(object, cell)
		}
		object = append(object, ',')
	}
	object[len(object)-1] = '}'
	return object, nil
}

func appendString(to []byte, s string) []byte {
	if !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c == '"' || c == '\\' }) {
		return append(append(append(to, '"'), s...), '"')
	}
	out := bytes.NewBuffer(to)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s) // encoding a string to a buffer can't fail
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}

// harmlessName matches a double-quoted name that is safe to paste into a shell, unlike "$(reboot)".
var harmlessName = regexp.MustCompile(`^"[\pL\pN _.()/#-]{1,80}"$`)

// noteNumbers suggests --number if a column looks numeric.
func (t *table) noteNumbers() {
	for i := 0; i < t.needed && len(t.Numbers) == 0; i++ {
		if hasNumbers(t.sample, i) {
			example := "COLUMN"
			if harmlessName.Match(t.names[i]) {
				example = string(t.names[i])
			}
			t.reader.addNote("The cells of a table are text. To store a column as numbers, add a flag such as --number %s.", example)
			return
		}
	}
}
