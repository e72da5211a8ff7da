package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// fileName is the path of an open file. On Unix, writes still succeed after somebody has removed the directory, but the next process finds
// none of them.
type fileName struct {
	path string // without symbolic links, because the file keeps its name if one of them changes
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

// check returns an error if the path no longer leads to the open file. Other failures, such as a missing permission, do not say so.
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
