package cli

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
)

// A typo in --key would store every event without its key, and events cannot be edited afterwards. Individual lines may
// legitimately lack the path, though, so we append nothing until each path has appeared in at least one line. To check
// that, we read a file twice, and buffer the lines of a pipe.

// pathSearch tracks which of the optional paths have not appeared in any record yet.
type pathSearch struct {
	missing []flagPath
	first   []byte // the first record, used to suggest a path
}

type flagPath struct {
	flag string
	path path
}

func newPathSearch(paths *fieldPaths) *pathSearch {
	optional := []flagPath{{"--key", paths.key}, {"--type", paths.eventType}}
	return &pathSearch{missing: slices.DeleteFunc(optional, func(f flagPath) bool { return f.path == nil })}
}

// add looks for the missing paths in r. It returns false if paths were missing and r is not valid JSON.
func (s *pathSearch) add(r records.Record) bool {
	if len(s.missing) == 0 {
		return true
	}
	if s.first == nil {
		s.first = r.JSON
	}
	document, ok := decodeJSON(r.JSON)
	s.missing = slices.DeleteFunc(s.missing, func(f flagPath) bool {
		_, exists := findValue(document, f.path)
		return ok && exists
	})
	return ok
}

// checkFound returns an error if the input had records, but one of the paths never appeared.
func (s *pathSearch) checkFound() error {
	if len(s.missing) == 0 || s.first == nil {
		return nil
	}
	document, _ := decodeJSON(s.first)
	f := s.missing[0]
	return fmt.Errorf("no line has the field %s; %s takes the path of a field, not a value%s",
		f.path.String(), f.flag, suggestPath(document, f.path, "the first line"))
}

// heldRecords buffers a pipe's records until every path has appeared. It uses a temporary file to bound its memory use.
type heldRecords struct {
	app    *app
	source func() (records.Record, error)
	search *pathSearch
	count  int // records in the file
	found  *records.Record

	mu       sync.Mutex // close can run while next is blocked on the pipe
	file     *os.File
	isClosed bool
	note     *time.Timer
	writer   *gob.Encoder
	reader   *gob.Decoder
}

func (a *app) holdRecords(source func() (records.Record, error), search *pathSearch) *heldRecords {
	return &heldRecords{app: a, source: source, search: search}
}

func (h *heldRecords) next() (r records.Record, err error) {
	for len(h.search.missing) > 0 {
		r, err = h.source()
		if errors.Is(err, io.EOF) && h.count > 0 {
			return records.Record{Place: records.Place{Line: 1}}, h.search.checkFound()
		}
		if err != nil || !h.search.add(r) {
			return r, err // the caller rejects the record and stops
		}
		if len(h.search.missing) == 0 {
			h.found = new(r)
		} else if err := h.holdRecord(r); err != nil {
			return r, fmt.Errorf("cannot hold back lines until one has %s: %w", h.search.missing[0].flag, err)
		}
	}
	switch {
	case h.count > 0:
		return h.releaseRecord()
	case h.found != nil:
		r = *h.found
		h.found = nil
		return r, nil
	}
	return h.source()
}

func (h *heldRecords) holdRecord(r records.Record) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isClosed {
		return os.ErrClosed
	}
	if h.file == nil {
		if h.file, err = os.CreateTemp("", "rheo-append-"); err != nil {
			return err
		}
		_ = os.Remove(h.file.Name()) // where possible, unlink it now so that a kill can't leave it behind
		h.writer = gob.NewEncoder(h.file)
		f := h.search.missing[0]
		h.note = time.AfterFunc(2*time.Second, func() {
			h.app.printNote("Nothing is appended until a line has the field of %s %s.", f.flag, f.path.String())
		})
	}
	h.count++
	return h.writer.Encode(r)
}

func (h *heldRecords) releaseRecord() (r records.Record, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.reader == nil {
		h.note.Stop()
		if _, err := h.file.Seek(0, io.SeekStart); err != nil {
			return r, err
		}
		h.reader = gob.NewDecoder(bufio.NewReader(h.file))
	}
	h.count--
	err = h.reader.Decode(&r)
	return r, err
}

func (h *heldRecords) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isClosed = true
	if h.file != nil {
		h.note.Stop()
		_ = h.file.Close() // the content is no longer needed
		_ = os.Remove(h.file.Name())
	}
}
