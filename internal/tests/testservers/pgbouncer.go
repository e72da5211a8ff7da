package testservers

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// PgBouncer starts a transaction-mode pooler in front of the database for one test, and returns the pooler's URL.
func PgBouncer(tb testing.TB, database string) string {
	tb.Helper()
	tier.Ordinary(tb)
	through, err := startPgBouncer(tb, database)
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start PgBouncer: %w", err))
	}
	return through
}

func startPgBouncer(tb testing.TB, database string) (string, error) {
	tb.Helper()
	path, err := findProgram("pgbouncer", "/usr/sbin", "/usr/local/sbin", "/opt/homebrew/bin")
	if err != nil {
		return "", err
	}
	target, err := url.Parse(database)
	if err != nil {
		return "", err
	}
	var in instance
	if err := in.prepare("pgbouncer"); err != nil {
		return "", err
	}
	config := filepath.Join(in.dir, "pgbouncer.ini")
	if err := os.WriteFile(config, []byte(bouncerConfig(target, in.dir, in.port)), 0o644); err != nil { //nolint:gosec // nothing secret
		return "", err
	}
	ctx := context.WithoutCancel(tb.Context())
	if err := in.startProcess(in.newServer(ctx, path, config)); err != nil {
		return "", err
	}
	tb.Cleanup(in.killProcess)
	err = in.waitUntilReady(ctx, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", in.address())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	through := *target
	through.Host = in.address()
	return through.String(), err
}

// bouncerConfig uses a small pool, so that clients really do switch server connections between transactions.
func bouncerConfig(target *url.URL, dir string, port int) string {
	host := target.Hostname()
	serverPort := target.Port()
	if serverPort == "" {
		serverPort = "5432"
	}
	return fmt.Sprintf(`[databases]
* = host=%s port=%s user=%s

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 8
max_client_conn = 500
ignore_startup_parameters = extra_float_digits
pidfile = %s/pgbouncer.pid
logfile = %s/log
`, host, serverPort, target.User.Username(), port, dir, dir)
}
