//go:build unix

package filestore

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// chownRootFiles hands any files that root has created over to the service's user, who could not open them otherwise.
// We take that user to be the owner of the database or, failing that, of the directory. Errors are ignored, because
// root itself can carry on and there is nobody to report them to.
func chownRootFiles(dir string) {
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
		// Skip hard-linked files, because the link could point at one of root's files elsewhere.
		if unix.Lstat(path, &file) == nil && file.Uid == 0 && file.Nlink == 1 {
			_ = os.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
	}
}
