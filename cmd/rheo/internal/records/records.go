// Package records lets rheo append take a file as people save it. An event needs a JSON payload, but a file may be JSON lines, JSON,
// CSV or TSV, in several encodings, and compressed or not. A [Reader] turns each of them into JSON values. For example:
//
//	id,name
//	a,Ada    →  {"id":"a","name":"Ada"}
//	b,Bob    →  {"id":"b","name":"Bob"}
//
// Its memory does not grow with the file. If a file has two meanings, the error names the flag of rheo append that decides.
package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"
)

// The formats of a file.
const (
	Lines = "jsonl" // each JSON value is a record
	JSON  = "json"  // the same, but each element of an array is a record
	CSV   = "csv"   // each row below the header is a record
	TSV   = "tsv"   // the same, with tabs
)

// Options says what is known about a file.
type Options struct {
	// Name is the name of the file. Its extension helps to find the format.
	Name string
	// Format is one of the formats. Default: the content decides.
	Format string
	// Encoding is a name such as windows-1252. A byte order mark wins. Default: UTF-8 or UTF-16.
	Encoding string
	// MaxBytes limits the size of a record in the file.
	MaxBytes int
	// HasFields reports whether a value has a field that the caller will look for. It decides whether an array on one line is one record.
	// Optional.
	HasFields func(value []byte) bool
	// Table applies to CSV and TSV.
	Table TableOptions
}

// Record is one JSON value of a file. The caller must check that the value is valid.
type Record struct {
	Place
	JSON []byte
}

// Place says where a record begins.
type Place struct {
	Line    int
	Element int // counts from 1 if the record is an element of an array
}

// Next returns the place of what follows a record that has one line.
func (p Place) Next() Place {
	if p.Element > 0 {
		return Place{p.Line, p.Element + 1}
	}
	return Place{Line: p.Line + 1}
}

// String returns "line 7" or "element 7".
func (p Place) String() string {
	if p.Element > 0 {
		return fmt.Sprint("element ", p.Element)
	}
	return fmt.Sprint("line ", p.Line)
}

// Reader returns the records of a file one by one.
type Reader struct {
	options Options
	source  io.Reader
	next    func() (Record, error)
	notes   []string
	count   int
	isArray bool // the first record is an array
}

// NewReader returns a reader. It reads nothing yet.
func NewReader(source io.Reader, options Options) *Reader {
	return &Reader{options: options, source: source}
}

// Next returns the next record, or [io.EOF]. After another error, the record has the place of the error. Do not call Next again then.
//
// From a pipe, it returns JSON as it comes. For a table, it first waits for a few rows.
func (r *Reader) Next() (Record, error) {
	if r.next == nil {
		if err := r.openFile(); err != nil {
			return Record{Place: Place{Line: 1}}, err
		}
	}
	record, err := r.next()
	switch {
	case err == nil && !utf8.Valid(record.JSON):
		return Record{Place: record.Place}, invalidTextError("the text")
	case err == nil:
		r.count++
		r.isArray = r.count == 1 && record.Element == 0 && record.JSON[0] == '['
	case errors.Is(err, io.EOF) && r.isArray && r.options.Format == "":
		r.addNote("The input is one array on one line, so it is one event. For one event per element, add --format json.")
	}
	return record, err
}

// Notes returns what a person should know about how the file was read. Call it after the last record.
func (r *Reader) Notes() []string { return r.notes }

func (r *Reader) addNote(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

var exportedEvent = regexp.MustCompile(`^\{"id":".*,"payload":.*,"stream":".*","partition":\d+,"sequence":\d+\}$`)

func (r *Reader) openFile() error {
	text, isCompressed, err := unpack(r.source)
	if err == nil {
		text, err = openText(text, r.options.Encoding)
	}
	if err != nil {
		return err
	}
	h := &head{rest: text, limit: min(r.options.MaxBytes, maxHeadBytes)}
	format := r.options.Format
	if format == "" {
		format = r.findFormat(h)
		if isCompressed && r.options.HasFields == nil && len(h.lines) > 0 && exportedEvent.Match(h.lines[0]) {
			return errors.New("this is an export, so use rheo import; to take each whole line as a payload, add --format jsonl")
		}
	}
	if format == CSV || format == TSV {
		h.readLines(sampleRows + r.options.Table.HeaderLine)
		r.next = newTable(r, h, format).next
		return nil
	}
	values := &valueReader{text: h.replay(), limit: r.options.MaxBytes, splitsArrays: format == JSON, isGuess: r.options.Format == ""}
	r.next = values.next
	return nil
}

// findFormat reads as little as it can, because a pipe may have no more yet.
func (r *Reader) findFormat(h *head) string {
	h.readLines(1)
	if len(h.lines) == 0 {
		return Lines
	}
	first := h.lines[0]
	extension := strings.TrimPrefix(filepath.Ext(strings.TrimSuffix(strings.ToLower(r.options.Name), ".gz")), ".")
	isNamedTable := extension == CSV || extension == TSV
	switch {
	case isNamedTable:
	case first[0] == '[':
		return r.findArrayFormat(h)
	case first[0] == '{' || json.Valid(first):
		return Lines
	}
	h.readLines(sampleRows)
	valid := 0
	objects := 0
	for _, line := range h.lines {
		if json.Valid(line) {
			valid++
			if line[0] == '{' {
				objects++
			}
		}
	}
	if isNamedTable {
		return findNamedFormat(extension, first, valid == len(h.lines))
	}
	if _, rows := findSeparator(h.text); objects > 0 || rows < 2 {
		return Lines
	}
	return CSV
}

// findNamedFormat decides about a file that is named .csv or .tsv. It is not enough that its lines are JSON: so are the lines of a
// table with one column in quotes.
func findNamedFormat(extension string, firstLine []byte, areLinesJSON bool) string {
	switch {
	case areLinesJSON && (firstLine[0] == '{' || firstLine[0] == '['):
		return Lines
	case extension == TSV && !bytes.ContainsAny(firstLine, ",;|"): // the commas in the cells of a single column separate nothing
		return TSV
	}
	return CSV
}

// findArrayFormat decides about a file that begins with an array. On one line, the array is one record, unless only its elements have
// the fields.
func (r *Reader) findArrayFormat(h *head) string {
	first := h.lines[0]
	hasFields := r.options.HasFields
	var nesting nesting
	for _, c := range first {
		nesting.add(c)
	}
	if nesting.depth > 0 && len(h.text) <= h.limit {
		return JSON
	}
	if hasFields == nil || hasFields(first) {
		return Lines
	}
	elements := &valueReader{text: newText(bytes.NewReader(first)), limit: len(first), splitsArrays: true}
	for {
		element, err := elements.next()
		if errors.Is(err, io.EOF) && elements.count == 0 || err == nil && hasFields(element.JSON) {
			return JSON
		}
		if err != nil {
			return Lines
		}
	}
}

// maxHeadBytes limits what is read to find the format.
const maxHeadBytes = 4 << 20

// head is the beginning of a file.
type head struct {
	text  []byte
	lines [][]byte // without empty lines, and without spaces at their ends; the last one may be cut at the limit
	limit int
	rest  *bufio.Reader
	err   error
}

// readLines reads until there are n lines.
func (h *head) readLines(n int) {
	for len(h.lines) < n && h.err == nil && len(h.text) <= h.limit {
		start := len(h.text)
		for len(h.text) <= h.limit {
			var c byte
			if c, h.err = h.rest.ReadByte(); h.err != nil {
				break
			}
			h.text = append(h.text, c)
			if isLineEnd(c) {
				break
			}
		}
		if line := bytes.TrimSpace(h.text[start:]); len(line) > 0 {
			h.lines = append(h.lines, line)
		}
	}
}

// replay returns the whole file.
func (h *head) replay() *text {
	if h.err != nil { // a terminal would wait for a second Ctrl-D
		return newText(io.MultiReader(bytes.NewReader(h.text), failingReader{h.err}))
	}
	return newText(io.MultiReader(bytes.NewReader(h.text), h.rest))
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }
