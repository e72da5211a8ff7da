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

// This file does without package net. On Unix, net would bring cgo into every program that uses the store.

// listener is a socket that waits for connections.
type listener struct{ *os.File }

// listenOnSocket creates the socket of a directory. Only the same user and root can connect to it.
func listenOnSocket(_ context.Context, dir string) (listener, error) {
	file, err := openSocket(dir, func(fd int, address *unix.SockaddrUnix) error {
		if err := unix.Bind(fd, address); err != nil {
			return err
		}
		if err := os.Chmod(address.Name, 0o600); err != nil { // nobody can connect before Listen
			return err
		}
		return unix.Listen(fd, unix.SOMAXCONN)
	})
	return listener{file}, err
}

// dialSocket does not wait. It fails if too many other connections wait to be accepted.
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

// openSocket creates a socket, and calls attach to bind or connect it.
func openSocket(dir string, attach func(fd int, address *unix.SockaddrUnix) error) (*os.File, error) {
	path := filepath.Join(dir, socketFile)
	address := &unix.SockaddrUnix{Name: path}
	if len(path) >= len(unix.RawSockaddrUnix{}.Path) { // an address has only about 100 bytes, so go through a link
		temporary, err := os.MkdirTemp("/tmp", "rheo") // TMPDIR may be too long as well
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

// newDescriptor returns the descriptor from create. Child processes do not inherit it, and it does not block, so that closing its
// file interrupts reads and writes.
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
