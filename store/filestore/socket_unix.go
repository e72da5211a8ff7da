//go:build unix

package filestore

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file uses system calls directly because, on Unix, importing package net would pull cgo into every program that
// uses the store.

type listener struct{ *os.File }

// listenOnSocket creates the directory's socket, which only the same user and root can connect to.
func listenOnSocket(_ context.Context, dir string) (listener, error) {
	file, err := openSocket(dir, func(fd int, address *unix.SockaddrUnix) error {
		if err := unix.Bind(fd, address); err != nil {
			return err
		}
		if err := os.Chmod(address.Name, 0o600); err != nil { // no race, since nobody can connect before Listen
			return err
		}
		return unix.Listen(fd, unix.SOMAXCONN)
	})
	return listener{file}, err
}

// dialSocket connects without blocking, so it fails if the listener's backlog is full.
func dialSocket(_ context.Context, dir string) (connection, error) {
	return openSocket(dir, func(fd int, address *unix.SockaddrUnix) error { return unix.Connect(fd, address) })
}

func (l listener) acceptConnection() (connection, error) {
	raw, err := l.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	waitError := raw.Read(func(listening uintptr) (done bool) {
		fd, err = newDescriptor(func() (int, error) {
			fd, _, err := unix.Accept(int(listening))
			return fd, err
		})
		return !errors.Is(err, unix.EAGAIN)
	})
	if err := cmp.Or(waitError, err); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), l.Name()), nil
}

func openSocket(dir string, attach func(fd int, address *unix.SockaddrUnix) error) (*os.File, error) {
	path := filepath.Join(dir, socketFile)
	address := &unix.SockaddrUnix{Name: path}
	// A socket address is limited to about 100 bytes, so reach a longer path through a temporary symlink.
	if len(path) >= len(unix.RawSockaddrUnix{}.Path) {
		temporary, err := os.MkdirTemp("/tmp", "rheo") // TMPDIR could be too long as well
		if err != nil {
			return nil, err
		}
		defer func() { _ = os.RemoveAll(temporary) }()
		link := filepath.Join(temporary, "store")
		if err := os.Symlink(dir, link); err != nil {
			return nil, err
		}
		address.Name = filepath.Join(link, socketFile)
	}
	fd, err := newDescriptor(func() (int, error) { return unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0) })
	if err != nil {
		return nil, err
	}
	if err := attach(fd, address); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), path), nil
}

// newDescriptor calls create, and makes the descriptor close-on-exec and non-blocking. Being non-blocking is what lets
// closing the file interrupt a read or write.
func newDescriptor(create func() (int, error)) (int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := create()
	if err != nil {
		return 0, err
	}
	unix.CloseOnExec(fd)
	if err := unix.SetNonblock(fd, true); err != nil {
		return 0, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}
