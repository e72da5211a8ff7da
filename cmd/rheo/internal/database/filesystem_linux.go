package database

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// checkFileSystem adds a finding if the directory is not on a local disk.
func checkFileSystem(found *Findings, dir string) error {
	var info unix.Statfs_t
	if err := unix.Statfs(dir, &info); err != nil {
		return fmt.Errorf("cannot find the file system of %s: %w", dir, err)
	}
	switch uint32(info.Type) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		found.Addf(Problem, "The store is on a file system in memory. If the machine restarts, all events are gone.").
			Advise("Move it to a disk.", "")
	case unix.OVERLAYFS_SUPER_MAGIC:
		found.Addf(Warning, "The store is on an overlay file system. If this is a container, the events are removed with it.").
			Advise("Move it to a volume.", "")
	case unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC:
		found.Addf(Warning, "The store is on a network file system. If its locks fail, two processes can damage the files.").
			Advise("Move it to a local disk, or use a database server.", "")
	}
	return nil
}
