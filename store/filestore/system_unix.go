//go:build unix

package filestore

import (
	"errors"
	"math/bits"
	"os"

	"golang.org/x/sys/unix"
)

// initialMmap is the address space that bbolt reserves up front, at no cost in disk space. Up to this size, the file
// can grow without a remap, which would have to wait for all read transactions.
const initialMmap = 1 << 30 * (bits.UintSize / 64)

func tryLock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return errInUse
	}
	return err
}

func unlock(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }

// syncDir makes the creation and renaming of files in dir survive a power loss.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(syncFile(d), d.Close())
}

func isDiskFull(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.EFBIG)
}
