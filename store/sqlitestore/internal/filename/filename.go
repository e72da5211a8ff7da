// Package filename detects that an open file has been removed, renamed or replaced. On Unix, writes to such a file
// still succeed, but the next process won't find them. A store therefore checks the name before it confirms a write:
//
//	name, err := filename.Remember("data/shop.db") // when the file is opened
//	...
//	err = name.Check() // after each commit
//
// The package never opens the file, because closing it would drop SQLite's locks on it.
package filename

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

// Name pairs a path with the file that it originally led to. It is safe for concurrent use.
type Name struct {
	path string
	file fs.FileInfo
}

// Remember records which file the path leads to. It resolves symbolic links up front, because changing a link later
// doesn't affect the file.
func Remember(path string) (*Name, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	file, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	return &Name{path: path, file: file}, nil
}

// Check returns an error if the path no longer leads to the same file. It costs one system call. Any other failure,
// such as a permission error, is no evidence that the file is lost, so Check returns nil.
func (n *Name) Check() error {
	if runtime.GOOS == "windows" { // Windows doesn't let an open file be removed or renamed
		return nil
	}
	file, err := os.Stat(n.path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%s was removed or renamed while it was open", n.path)
	case err == nil && !os.SameFile(file, n.file):
		return fmt.Errorf("%s was replaced by another file while it was open", n.path)
	}
	return nil
}

// IsOpenWithoutName reports whether this process still has the removed or renamed file open. This distinguishes a file
// that was taken away from one that its owner closed and recreated. It always returns false except on Linux.
func (n *Name) IsOpenWithoutName() bool {
	const descriptors = "/proc/self/fd"
	entries, _ := os.ReadDir(descriptors) // empty on other systems
	for _, entry := range entries {
		link := filepath.Join(descriptors, entry.Name())
		target, err := os.Readlink(link)
		// A closed file's inode number can be reused, so the name must match too, as in "shop.db-wal (deleted)" or
		// "shop.db-wal.old".
		if err != nil || target == n.path || !strings.HasPrefix(target, n.path) {
			continue
		}
		if file, err := os.Stat(link); err == nil && os.SameFile(file, n.file) {
			return true
		}
	}
	return false
}
