//go:build unix

package cli

import (
	"io/fs"
	"os"
	"syscall"
)

// adoptOwner gives file the same owner and group as old, and reports whether it can then replace old. It can't if old
// has other hard links.
func adoptOwner(file *os.File, old fs.FileInfo) bool {
	stat, ok := old.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1 && file.Chown(int(stat.Uid), int(stat.Gid)) == nil
}
