//go:build unix

package filestore_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storetest"
)

// newStoreIn returns a store in a directory that a test can rename.
func newStoreIn(t *testing.T, dir string) *testStore {
	t.Helper()
	s := openStore(t, dir, storetest.NewClock())
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{Partitions: 1}))
	s.createGroup("g", 1, rheo.GroupConfig{})
	return s
}

func TestNoWriteToAFileWithoutAName(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(dir string) error{
		"directory removed": os.RemoveAll,
		"directory renamed": func(dir string) error { return os.Rename(dir, dir+".old") },
		"file removed":      func(dir string) error { return os.Remove(filepath.Join(dir, "rheo.db")) },
		"file replaced": func(dir string) error {
			return os.Rename(filepath.Join(dir, "FORMAT"), filepath.Join(dir, "rheo.db"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStoreIn(t, filepath.Join(t.TempDir(), "data"))
			s.fill(0, 2)
			held := s.fetch(1)
			s.must(lose(s.Dir()))
			for _, id := range []string{"0-1", "new"} {
				_, _, err := appendEvents(t.Context(), s.Store, rheo.Event{ID: id, Payload: []byte(`{"n":1}`)})
				s.fails(err, rheo.ErrRefused)
				if text := err.Error(); !strings.Contains(text, "rheo.db was re") || !strings.Contains(text, "put the file back") {
					t.Errorf("the error names no cause or no remedy: %v", err)
				}
			}
			s.fails(settle(t.Context(), s.Store, "g", store.Settlement{Outcome: store.Acknowledge}, held...), rheo.ErrRefused)
			_, err := s.tryFetch(1)
			s.fails(err, rheo.ErrRefused)
		})
	}
}

// In the test above, a repeated append discovers the loss. A new event is checked in another place.
func TestFirstWriteAfterRemovalIsRefused(t *testing.T) {
	t.Parallel()
	s := newStoreIn(t, filepath.Join(t.TempDir(), "data"))
	s.must(os.RemoveAll(s.Dir()))
	_, _, err := appendEvents(t.Context(), s.Store, rheo.Event{ID: "new"})
	s.fails(err, rheo.ErrRefused)
}

func TestFileLosesItsNameDuringACommit(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	s := newStoreIn(t, dir)
	s.OnCommit(func(tx *bbolt.Tx) error {
		if err := os.Rename(dir, dir+".old"); err != nil {
			return err
		}
		return tx.Commit()
	})
	_, _, err := appendEvents(t.Context(), s.Store, rheo.Event{ID: "a"})
	s.fails(err, rheo.ErrAmbiguous)

	s.must(s.Close())
	s.must(os.Rename(dir+".old", dir))
	s = openStore(t, dir, s.clock)
	s.takes(5, "1/1")
}

// The other files have nothing that was confirmed, and a symbolic link is not the name of the file.
func TestOtherNamesMayGo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	link := filepath.Join(t.TempDir(), "current")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	s := newStoreIn(t, link)
	for _, file := range []string{"leases.log", "FORMAT", "LOCK"} {
		s.must(os.Remove(filepath.Join(dir, file)))
	}
	s.must(os.Remove(link))
	s.fill(0, 3)
	s.must(settle(t.Context(), s.Store, "g", store.Settlement{Outcome: store.Acknowledge}, s.fetch(2)...))
	s.Abandon()
	openStore(t, dir, s.clock).takes(5, "3/1")
}
