package testservers

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// StartMongo starts the mongod on the PATH with these additional arguments, and returns its URL. The server ends with [Shutdown].
// Debian has no package of MongoDB, so make test does not need it.
func StartMongo(ctx context.Context, args ...string) (url string, err error) {
	mongod, err := exec.LookPath("mongod")
	if err != nil {
		return "", fmt.Errorf("install MongoDB, for example the package mongodb of conda-forge: %w", err)
	}
	owner, err := serverAccount()
	if err != nil {
		return "", err
	}
	port, err := ReservePort()
	if err != nil {
		return "", err
	}
	dir, err := owner.makeTempDir("rheo-mongo-")
	if err != nil {
		return "", err
	}
	if err := startCleaner(dir); err != nil {
		return "", err
	}
	log := filepath.Join(dir, "log")
	server := owner.newCommand(context.WithoutCancel(ctx), dir, mongod, append([]string{
		"--bind_ip", "127.0.0.1", "--port", strconv.Itoa(port), "--nounixsocket", "--wiredTigerCacheSizeGB", "1",
		"--dbpath", dir, "--logpath", log, "--pidfilepath", filepath.Join(dir, "mongod.pid"),
	}, args...)...)
	if err := server.Start(); err != nil {
		return "", err
	}
	servers.Go(func() { _ = server.Wait() })
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	err = pollUntil(ctx, 2*time.Minute, func() error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		text, _ := os.ReadFile(log) //nolint:gosec // our own
		return "", fmt.Errorf("MongoDB did not start: %w\n%s", err, text)
	}
	return "mongodb://" + address + "/?directConnection=true", nil
}
