//go:build !linux

package filestore

// unmapPages leaves the pages of a mapped file to the operating system.
func unmapPages(uintptr, int64) {}
