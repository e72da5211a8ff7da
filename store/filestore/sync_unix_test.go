//go:build unix

package filestore_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store/filestore"
)

// A power loss can undo whatever hasn't been synced: a file's content until the file is synced, and a new or replaced
// name until its directory is synced. These tests check that opening a store leaves neither at risk. They aren't
// parallel, because filestore.OnSync sees every store.

func TestNewDirectoryIsSynced(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "events")
	syncs := recordOpening(t, dir, nil)
	syncs.expect(t, "the directory's own name", func(s syncRecord) bool { return s.path == filepath.Dir(dir) })
	// The store refuses to open a directory that has an empty FORMAT file, or has that file but no database.
	syncs.expect(t, "the database's name before FORMAT exists", func(s syncRecord) bool {
		return s.path == dir && s.database != nil && s.format == nil
	})
	syncs.expect(t, "the content of FORMAT before it gets its name", func(s syncRecord) bool {
		return os.SameFile(s.file, statFile(dir, "FORMAT")) && s.file.Size() > 0 && s.format == nil
	})
	syncs.expect(t, "the name of FORMAT", func(s syncRecord) bool { return s.path == dir && s.format != nil })
}

// The previous process may have been killed just before it synced a commit, or the rename that ends a compaction.
func TestReopenedDirectoryIsSynced(t *testing.T) {
	dir := t.TempDir()
	recordOpening(t, dir, nil)
	syncs := recordOpening(t, dir, nil)
	syncs.expect(t, "the database's content", func(s syncRecord) bool { return os.SameFile(s.file, s.database) })
	syncs.expect(t, "the database's name", func(s syncRecord) bool { return s.path == dir })
}

func TestCompactionIsSynced(t *testing.T) {
	dir := t.TempDir()
	recordOpening(t, dir, nil)
	old := statFile(dir, "rheo.db")
	syncs := recordOpening(t, dir, &filestore.Options{Compact: true})
	later := syncs.expect(t, "the emptied lease log before the database is replaced", func(s syncRecord) bool {
		return os.SameFile(s.file, statFile(dir, "leases.log")) && os.SameFile(s.database, old)
	})
	later.expect(t, "the removal of older logs before the database is replaced", func(s syncRecord) bool {
		return s.path == dir && os.SameFile(s.database, old)
	})
	later.expect(t, "the new database's name", func(s syncRecord) bool {
		return s.path == dir && !os.SameFile(s.database, old)
	})
}

// syncRecord describes a synced file or directory, and the store's files at that moment. A missing file is nil.
type syncRecord struct {
	path                   string
	file, database, format os.FileInfo
}

type syncRecords []syncRecord

// recordOpening opens and closes a store, and returns the syncs that happened before it was ready for calls.
func recordOpening(t *testing.T, dir string, options *filestore.Options) (syncs syncRecords) {
	t.Helper()
	s := filestore.New(dir, options)
	defer s.Close()
	stop := filestore.OnSync(func(path string) {
		syncs = append(syncs, syncRecord{path, statFile(path), statFile(dir, "rheo.db"), statFile(dir, "FORMAT")})
	})
	defer stop()
	if err := s.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	return syncs
}

// expect fails the test unless a sync matches, and returns the syncs after the first match.
func (syncs syncRecords) expect(t *testing.T, what string, matches func(syncRecord) bool) syncRecords {
	t.Helper()
	i := slices.IndexFunc(syncs, matches)
	if i < 0 {
		t.Errorf("the store did not sync %s", what)
	}
	return syncs[i+1:]
}

func statFile(path ...string) os.FileInfo {
	info, _ := os.Stat(filepath.Join(path...))
	return info
}
