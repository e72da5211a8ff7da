package filestore

import (
	"context"
	"net"
	"path/filepath"
)

// listener is a socket that waits for connections.
type listener struct{ net.Listener }

// listenOnSocket creates the socket of a directory. Like the other files, it inherits the permissions of the directory.
func listenOnSocket(ctx context.Context, dir string) (listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(dir, socketFile))
	return listener{l}, err
}

func dialSocket(ctx context.Context, dir string) (connection, error) {
	return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, socketFile))
}

func (l listener) acceptConnection() (connection, error) { return l.Accept() }
