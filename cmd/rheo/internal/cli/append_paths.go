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
	s.missing = slices.DeleteFunc(s.missing, func(f flagPath) bool { return ok && hasPath(document, f.path) })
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
		f.path.String(), f.flag, describeFields(document, f.path, "the first line"))
}

// bufferedRecords buffers a pipe's records until every path has appeared. It uses a temporary file to bound its memory
// use.
type bufferedRecords struct {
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

func (a *app) bufferRecords(source func() (records.Record, error), search *pathSearch) *bufferedRecords {
	return &bufferedRecords{app: a, source: source, search: search}
}

func (b *bufferedRecords) next() (r records.Record, err error) {
	for len(b.search.missing) > 0 {
		r, err = b.source()
		if errors.Is(err, io.EOF) && b.count > 0 {
			return records.Record{Place: records.Place{Line: 1}}, b.search.checkFound()
		}
		if err != nil || !b.search.add(r) {
			return r, err // the caller rejects the record and stops
		}
		if len(b.search.missing) == 0 {
			b.found = new(r)
		} else if err := b.bufferRecord(r); err != nil {
			return r, fmt.Errorf("cannot hold back lines until one has %s: %w", b.search.missing[0].flag, err)
		}
	}
	switch {
	case b.count > 0:
		return b.readBuffered()
	case b.found != nil:
		r = *b.found
		b.found = nil
		return r, nil
	}
	return b.source()
}

func (b *bufferedRecords) bufferRecord(r records.Record) (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isClosed {
		return os.ErrClosed
	}
	if b.file == nil {
		if b.file, err = os.CreateTemp("", "rheo-append-"); err != nil {
			return err
		}
		_ = os.Remove(b.file.Name()) // where possible, unlink it now so that a kill can't leave it behind
		b.writer = gob.NewEncoder(b.file)
		f := b.search.missing[0]
		b.note = time.AfterFunc(2*time.Second, func() {
			b.app.printNote("Nothing is appended until a line has the field of %s %s.", f.flag, f.path.String())
		})
	}
	b.count++
	return b.writer.Encode(r)
}

func (b *bufferedRecords) readBuffered() (r records.Record, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.reader == nil {
		b.note.Stop()
		if _, err := b.file.Seek(0, io.SeekStart); err != nil {
			return r, err
		}
		b.reader = gob.NewDecoder(bufio.NewReader(b.file))
	}
	b.count--
	err = b.reader.Decode(&r)
	return r, err
}

func (b *bufferedRecords) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isClosed = true
	if b.file != nil {
		b.note.Stop()
		_ = b.file.Close() // the content is no longer needed
		_ = os.Remove(b.file.Name())
	}
}
