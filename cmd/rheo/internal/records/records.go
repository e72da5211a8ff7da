// Package records lets rheo append read files as users save them: JSON Lines, JSON, CSV or TSV, in various encodings,
// and optionally compressed. A [Reader] converts each to JSON values that can serve as payloads. For example:
//
//	id,name
//	a,Ada    →  {"id":"a","name":"Ada"}
//	b,Bob    →  {"id":"b","name":"Bob"}
//
// Memory use doesn't grow with the file. If a file is ambiguous, the error names the rheo append flag that resolves it.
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

// The supported formats.
const (
	Lines = "jsonl" // each JSON value is a record
	JSON  = "json"  // like Lines, but a top-level array is split into its elements
	CSV   = "csv"   // each row below the header is a record
	TSV   = "tsv"   // like CSV, with tabs
)

// Options describes the input.
type Options struct {
	// Name is the file name, whose extension helps to detect the format.
	Name string
	// Format is one of the format constants. Default: detected from the content.
	Format string
	// Encoding is a name such as windows-1252. A byte order mark overrides it. Default: UTF-8.
	Encoding string
	// MaxBytes limits the size of a record in the file.
	MaxBytes int
	// IsExport says that the records are exported events, for which MaxBytes is too large to bound the memory use. A very
	// long record must then have a payload, and is held in a temporary file until it is known to end within MaxBytes.
	IsExport bool
	// HasFields reports whether a value contains any field that the caller needs. It helps to decide whether a one-line
	// array is a single record or should be split. Optional.
	HasFields func(value []byte) bool
	// Table applies to CSV and TSV.
	Table TableOptions
}

// Record is one JSON value of a file. The caller must check that a store accepts it.
type Record struct {
	Place
	JSON []byte
}

// Place is a record's position in the file.
type Place struct {
	Line    int
	Element int // the 1-based index within an array, or 0
}

// Next returns the position after p, assuming that the record at p takes one line.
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

// Reader streams the records of a file.
type Reader struct {
	options Options
	source  io.Reader
	next    func() (Record, error)
	notes   []string
	count   int
	isArray bool // the only record so far is an array
}

// NewReader returns a Reader. It doesn't read from source until Next is called.
func NewReader(source io.Reader, options Options) *Reader {
	return &Reader{options: options, source: source}
}

// Next returns the next record, or [io.EOF]. With any other error, the record's Place locates the problem, and you must
// not call Next again.
//
// JSON from a pipe is returned as it arrives. For a table, Next first waits for a few rows.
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

// Notes returns remarks for the user about how the file was interpreted. Call it after the last record.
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
	if r.options.IsExport {
		text = bufio.NewReaderSize(&exportReader{source: text, limit: r.options.MaxBytes}, bufferSize)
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
	values := &valueReader{lines: lineReader{text: h.replay()}, limit: r.options.MaxBytes, splitsArrays: format == JSON, isGuess: r.options.Format == ""}
	r.next = values.next
	return nil
}

// findFormat reads as little as possible, because reading further from a pipe could block.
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

// findNamedFormat detects the format of a file named .csv or .tsv. Lines that are valid JSON don't prove that it is
// JSON Lines, because a single quoted column is valid JSON too.
func findNamedFormat(extension string, firstLine []byte, areLinesJSON bool) string {
	switch {
	case areLinesJSON && (firstLine[0] == '{' || firstLine[0] == '['):
		return Lines
	// Force tabs, so that commas within a single column aren't mistaken for separators.
	case extension == TSV && !bytes.ContainsAny(firstLine, ",;|"):
		return TSV
	}
	return CSV
}

// findArrayFormat detects the format of a file that starts with an array. A one-line array is a single record, unless
// the caller's fields are found only in its elements.
func (r *Reader) findArrayFormat(h *head) string {
	first := h.lines[0]
	hasFields := r.options.HasFields
	err := json.NewDecoder(bytes.NewReader(first)).Decode(new(json.RawMessage))
	if errors.Is(err, io.ErrUnexpectedEOF) && len(h.text) <= h.limit {
		return JSON
	}
	if hasFields == nil || hasFields(first) {
		return Lines
	}
	elements := &valueReader{lines: lineReader{text: newText(bytes.NewReader(first))}, limit: len(first), splitsArrays: true}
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

// maxHeadBytes limits how much we read to detect the format.
const maxHeadBytes = 4 << 20

// head buffers the start of a file for format detection.
type head struct {
	text  []byte
	lines [][]byte // non-empty and trimmed; the last may be truncated at limit
	limit int
	rest  *bufio.Reader
	err   error
}

// readLines reads until h has n lines, or reaches its limit or the end of the input.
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

// replay returns the whole file, including the buffered part.
func (h *head) replay() *text {
	if h.err != nil { // reading a terminal again would wait for a second Ctrl-D
		return newText(io.MultiReader(bytes.NewReader(h.text), failingReader{h.err}))
	}
	return newText(io.MultiReader(bytes.NewReader(h.text), h.rest))
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }
