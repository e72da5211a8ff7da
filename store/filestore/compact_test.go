package filestore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
)

// If most of the file is free, it becomes small when it is opened. Everything else is as before, also what only the lease log has.
func TestFileBecomesSmall(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const batch, batches = 1000, 30
	s := newStore(t, 1, rheo.GroupConfig{})
	payload := []byte(`"` + strings.Repeat("x", 1000) + `"`)
	for range batches {
		events := make([]rheo.Event, batch)
		for i := range events {
			events[i].Payload = payload
		}
		_, err := s.stream.Append(t.Context(), events...)
		s.must(err)
	}
	size := func() int64 {
		info, err := os.Stat(filepath.Join(s.Dir(), "rheo.db"))
		s.must(err)
		return info.Size()
	}
	before := size()
	s = s.crash()
	if size() != before {
		t.Errorf("a full file had %d bytes, and has %d", before, size())
	}
	d := s.fetch(2)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "no"}, d[0]))
	s.must(s.ack(d[1]))
	s.trim(batch*batches - 10)
	d = s.fetch(1)
	for i := range int64(3) { // each process must accept what the one before has left
		s = s.crash()
		if size() > before/2 {
			t.Errorf("the file had %d bytes, and has %d", before, size())
		}
		s.must(s.ack(d...)) // only the lease log has the lease
		s.frontier(batch*batches-10+i+1, 1)
		letters, err := s.DeadLetters(t.Context(), "s", "g", nil, 10)
		s.must(err)
		if len(letters) != 1 || !bytes.Equal(letters[0].Payload, payload) {
			t.Errorf("the dead letters are %+v", letters)
		}
		_, err = s.stream.Append(t.Context(), rheo.Event{})
		s.must(err)
		d = s.fetch(1)
	}
}

// With the option Compact, no file has anything of erased events.
func TestNothingErasedIsLeft(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	secrets := []rheo.Event{
		{ID: "1", Key: "alice-key", Payload: []byte(`"alice-payload"`), Metadata: map[string]string{"name": "alice-metadata"}},
		{ID: "2", Key: "alice-key", Payload: []byte(`"alice-payload"`)},
	}
	_, _, err := appendEvents(t.Context(), s, secrets...)
	s.must(err)
	s.fill(0, 5)
	d := s.fetch(2)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Retry, Reason: "alice-reason"}, d[0]))
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "alice-reason"}, d[1]))
	s.fetch(1)
	n, err := s.stream.Erase(t.Context(), rheo.Filter{Keys: []string{"alice-key"}})
	s.must(err)
	if n != 2 {
		t.Errorf("%d events were erased", n)
	}
	if s.countFilesWith("alice") == 0 {
		t.Error("the test would not notice what is left")
	}
	s.must(s.Close())
	compacted := filestore.New(s.Dir(), &filestore.Options{Compact: true})
	defer compacted.Close()
	s.must(compacted.Open(t.Context()))
	if n := s.countFilesWith("alice"); n > 0 {
		t.Errorf("%d files have something of the erased events", n)
	}
}

func (s *testStore) countFilesWith(text string) (n int) {
	s.Helper()
	files, err := os.ReadDir(s.Dir())
	s.must(err)
	for _, f := range files {
		if !f.Type().IsRegular() {
			continue
		}
		b, err := os.ReadFile(filepath.Join(s.Dir(), f.Name()))
		s.must(err)
		if bytes.Contains(b, []byte(text)) {
			n++
		}
	}
	return n
}
