//go:build !linux

package filestore

func unmapPages(uintptr, int64) {}
