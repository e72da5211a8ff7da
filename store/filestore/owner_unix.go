//go:build unix

package filestore

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// returnFiles gives the files that root has created to the user of the store, who could not open them otherwise. That is the owner of
// the database, or else of the directory. If it fails, root can still work, and there is nobody to tell.
func returnFiles(dir string) {
	var owner unix.Stat_t
	if os.Geteuid() != 0 {
		return
	}
	if unix.Stat(filepath.Join(dir, dbFile), &owner) != nil || owner.Uid == 0 {
		if unix.Stat(dir, &owner) != nil || owner.Uid == 0 {
			return
		}
	}
	for _, name := range []string{lockFile, formatFile, dbFile, dbFile + ".tmp", socketFile, leaseLogFile} {
		path := filepath.Join(dir, name)
		var file unix.Stat_t
		if unix.Lstat(path, &file) == nil && file.Uid == 0 && file.Nlink == 1 { // a link may lead to a file of root's own
			_ = os.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
	}
}
