package filestore

import "golang.org/x/sys/unix"

// unmapPages drops a mapped file's pages from the process's resident memory, until the next read faults them back in.
// It is only advice to the kernel, so errors are ignored.
func unmapPages(address uintptr, size int64) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, address, uintptr(size), unix.MADV_DONTNEED)
}
