package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// fileName remembers an open file's path, so that we can detect that the file has been removed or replaced. On Unix,
// writes to such a file still succeed, but the next process would never see them.
type fileName struct {
	path string // with symlinks resolved, so that changing a link is not mistaken for a removal
	file fs.FileInfo
}

func readFileName(open *os.File) (fileName, error) {
	path, err := filepath.EvalSymlinks(open.Name())
	if err != nil {
		return fileName{}, err
	}
	file, err := open.Stat()
	return fileName{path: path, file: file}, err
}

// check returns an error if the path no longer leads to the open file. It ignores other failures, such as a denied
// permission, which don't prove that the file is gone.
func (n fileName) check() error {
	found, err := os.Stat(n.path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%s was removed or renamed while it was open", n.path)
	}
	if err == nil && !os.SameFile(found, n.file) {
		return fmt.Errorf("%s was replaced by another file while it was open", n.path)
	}
	return nil
}
