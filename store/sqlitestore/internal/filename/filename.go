// Package filename notices when an open file loses its name. On Unix, a process can go on writing to a file that somebody has removed, renamed or
// replaced. Every write succeeds, but the next process finds none of them. So a store checks the name after a write, before it confirms that:
//
//	name, err := filename.Remember("data/shop.db") // when the file is opened
//	...
//	err = name.Check() // after each commit
//
// The package never opens the file, because closing it would drop the locks that SQLite has on it.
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

// Name is a path, and the file that it once led to. It is safe for concurrent use.
type Name struct {
	path string
	file fs.FileInfo
}

// Remember notes which file the path leads to. It follows symbolic links now, because the file keeps its name if one of them changes later.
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

// Check returns an error if the path leads to no file now, or to another one. It costs one system call. If that fails for another reason, such as a
// permission, nothing says that the name is lost, and Check returns nil.
func (n *Name) Check() error {
	if runtime.GOOS == "windows" { // an open file keeps its name there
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

// IsOpenWithoutName reports whether this process still has the file open after it has lost its name. That tells a file that was taken away from one
// that its user has closed and created again. Only Linux can say so; other systems return false.
func (n *Name) IsOpenWithoutName() bool {
	const descriptors = "/proc/self/fd"
	entries, _ := os.ReadDir(descriptors) // there are none on other systems
	for _, entry := range entries {
		link := filepath.Join(descriptors, entry.Name())
		target, err := os.Readlink(link)
		// The number of a closed file is given to new ones, so its name must fit, too: "shop.db-wal (deleted)", or "shop.db-wal.old".
		if err != nil || target == n.path || !strings.HasPrefix(target, n.path) {
			continue
		}
		if file, err := os.Stat(link); err == nil && os.SameFile(file, n.file) {
			return true
		}
	}
	return false
}
