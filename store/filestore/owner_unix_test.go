//go:build unix

package filestore_test

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rheo-go/rheo/store/filestore"
)

func TestRootLeavesFilesToTheirOwner(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can create files for another user")
	}
	const owner = 54321
	dir := t.TempDir()
	if err := os.Chown(dir, owner, owner); err != nil {
		t.Fatal(err)
	}
	for _, compact := range []bool{false, true} {
		s := filestore.Join(dir, &filestore.Options{Compact: compact})
		if _, err := s.Streams(t.Context()); err != nil {
			t.Fatal(err)
		}
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		for _, file := range files {
			var info unix.Stat_t
			if err := unix.Stat(file, &info); err != nil || info.Uid != owner {
				t.Errorf("compact %t: %s belongs to %d, %v", compact, file, info.Uid, err)
			}
		}
		if err := s.Close(); err != nil || len(files) < 4 {
			t.Fatal(files, err)
		}
	}
}
