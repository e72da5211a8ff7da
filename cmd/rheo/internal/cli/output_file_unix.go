//go:build unix

package cli

import (
	"io/fs"
	"os"
	"syscall"
)

// adoptOwner gives a file the owner and the group of an old one. It reports whether the file can then replace the old one, which it
// cannot if that has further names.
func adoptOwner(file *os.File, old fs.FileInfo) bool {
	stat, ok := old.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1 && file.Chown(int(stat.Uid), int(stat.Gid)) == nil
}
