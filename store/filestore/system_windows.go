package filestore

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// initialMmap is 0 because Windows would make the file that large.
const initialMmap = 0

// lockOffset lies after the text in the file, because another process cannot read the locked part.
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

// isDiskFull reports whether the write can work once there is free space again.
func isDiskFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

// returnFiles has nothing to do, because new files inherit the permissions of their directory.
func returnFiles(string) {}
