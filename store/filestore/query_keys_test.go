package filestore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storetest"
)

// newIndexedStore returns a store whose first and last event have the key alice. Between them are many blocks of bob, with one event of carol.
func newIndexedStore(t *testing.T) *testStore {
	t.Helper()
	s := openStore(t, t.TempDir(), storetest.NewClock())
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{IndexKeys: true, MaxEvents: 10}))
	events := slices.Repeat([]rheo.Event{{Key: "bob", Payload: rheo.JSON(make([]byte, 300))}}, 1000)
	events[0].Key, events[999].Key = "alice", "alice"
	events[500] = rheo.Event{Key: "carol", Payload: rheo.JSON("in the middle")}
	_, err := s.stream.Append(t.Context(), events...)
	s.must(err)
	return s
}

// replaceInFile damages the database while it is open.
func (s *testStore) replaceInFile(old, damaged string) {
	s.Helper()
	path := filepath.Join(s.Dir(), "rheo.db")
	data, err := os.ReadFile(path)
	s.must(err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	s.must(err)
	defer file.Close()
	_, err = file.Write(bytes.ReplaceAll(data, []byte(old), []byte(damaged)))
	s.must(err)
}

func (s *testStore) queryKey(key string, o *rheo.QueryOptions) ([]rheo.Event, error) {
	return rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{Keys: []string{key}}, o))
}

// Each call that reads a damaged block fails. So these calls do not read the blocks of other keys.
func TestKeyIndexSkipsOtherBlocks(t *testing.T) {
	t.Parallel()
	s := newIndexedStore(t)
	s.replaceInFile("in the middle", "in the muddle")
	_, err := s.queryKey("carol", nil)
	s.fails(err, rheo.ErrRefused)
	if found, err := s.queryKey("alice", nil); len(found) != 2 || err != nil {
		t.Errorf("alice has %d events, %v; want 2", len(found), err)
	}
	_, err = s.stream.AppendExpecting(t.Context(), "dave", 0, rheo.Event{})
	s.must(err)
}

func TestDamagedKeyIndex(t *testing.T) {
	t.Parallel()
	const zeros = "\x00\x00\x00\x00\x00\x00" // the beginning of the sequence
	for _, damaged := range []string{"carok", "carom"} {
		s := newIndexedStore(t)
		s.replaceInFile("carol"+zeros, damaged+zeros)
		for _, descending := range []bool{false, true} {
			_, err := s.queryKey("carol", &rheo.QueryOptions{Descending: descending})
			s.fails(err, rheo.ErrRefused)
		}
	}
}

func TestKeyIndexShrinks(t *testing.T) {
	t.Parallel()
	s := newIndexedStore(t)
	expectEntries := func(want int, err error) {
		t.Helper()
		if got := s.CountKeys()["keys"]; got != want || err != nil {
			t.Errorf("the index has %d entries, %v; want %d", got, err, want)
		}
	}
	_, err := s.stream.Erase(t.Context(), rheo.Filter{Keys: []string{"alice"}})
	expectEntries(998, err)
	_, err = s.stream.Trim(t.Context())
	expectEntries(9, err)
	expectEntries(0, s.stream.Delete(t.Context()))
}
