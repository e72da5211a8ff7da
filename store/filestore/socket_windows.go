package filestore

import (
	"context"
	"net"
	"path/filepath"
)

type listener struct{ net.Listener }

// listenOnSocket creates the directory's socket, which inherits the directory's permissions like the other files.
func listenOnSocket(ctx context.Context, dir string) (listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(dir, socketFile))
	return listener{l}, err
}

func dialSocket(ctx context.Context, dir string) (connection, error) {
	return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, socketFile))
}

func (l listener) acceptConnection() (connection, error) { return l.Accept() }
