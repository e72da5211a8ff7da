package filestore

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// initialMmap is 0 because Windows would grow the file to the size of the mapping.
const initialMmap = 0

// lockOffset puts the locked byte beyond the file's text, because other processes cannot read a locked region.
const lockOffset = 1 << 30

func tryLock(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{Offset: lockOffset})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return errInUse
	}
	return err
}

// unlock does nothing, because closing the file unlocks it.
func unlock(*os.File) {}

// syncDir does nothing, because Windows cannot sync directories.
func syncDir(string) error { return nil }

func isDiskFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

// chownRootFiles does nothing, because new files inherit their directory's permissions.
func chownRootFiles(string) {}
