package filestore

import "golang.org/x/sys/unix"

// unmapPages lets the pages of a mapped file leave the process. The next read brings them back. It is only advice, so it cannot fail.
func unmapPages(address uintptr, size int64) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, address, uintptr(size), unix.MADV_DONTNEED)
}
