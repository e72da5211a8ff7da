package testservers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// RedisServer is a Redis server with its data.
type RedisServer struct {
	instance
	program  string
	settings []string

	given *url.URL // from RHEO_TEST_REDIS_URL; we must not stop that server
}

var sharedRedis sharedServer[*RedisServer]

// Redis returns this process's shared server. That is the one at RHEO_TEST_REDIS_URL if it is set, and otherwise one
// that starts on first use, with an append-only file that is flushed every second, as the Redis documentation advises.
func Redis(tb testing.TB) *RedisServer {
	tb.Helper()
	server, err := sharedRedis.startOnce(func() (*RedisServer, error) { return openRedis(tb.Context()) })
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start Redis: %w", err))
	}
	return server
}

// OwnRedis starts a server for one test, which may kill it. The settings are alternating redis.conf names and values.
func OwnRedis(tb testing.TB, settings ...string) *RedisServer {
	tb.Helper()
	r, err := newRedis(tb.Context(), settings...)
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start Redis: %w", err))
	}
	tb.Cleanup(func() { r.Kill(tb) })
	return r
}

func openRedis(ctx context.Context) (*RedisServer, error) {
	given := os.Getenv("RHEO_TEST_REDIS_URL")
	if given == "" {
		return newRedis(ctx)
	}
	u, err := url.Parse(given)
	if err != nil {
		return nil, errors.New("RHEO_TEST_REDIS_URL is not a URL")
	}
	return &RedisServer{given: u}, nil
}

func newRedis(ctx context.Context, settings ...string) (*RedisServer, error) {
	// Don't resolve symlinks, because the binary chooses what to do by the name that it was started under.
	redis, err := exec.LookPath("redis-server")
	if err != nil {
		return nil, fmt.Errorf("redis-server is not installed (Debian: apt-get install redis-server): %w", err)
	}
	r := &RedisServer{program: redis, settings: settings}
	if err := r.prepare("redis"); err != nil {
		return nil, err
	}
	if err := r.start(ctx); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *RedisServer) start(ctx context.Context) error {
	settings := append([]string{
		"port", strconv.Itoa(r.port), "bind", "127.0.0.1", "dir", r.dir, "pidfile", filepath.Join(r.dir, "redis.pid"),
		"logfile", r.logFile(), "save", "", "appendonly", "yes", "appendfsync", "everysec",
	}, r.settings...)
	args := make([]string, len(settings))
	for i, s := range settings {
		args[i] = s
		if i%2 == 0 {
			args[i] = "--" + s
		}
	}
	if err := r.startProcess(r.newServer(ctx, r.program, args...)); err != nil {
		return err
	}
	return r.waitUntilReady(ctx, r.checkReady)
}

// checkReady returns nil once the server has loaded its data.
func (r *RedisServer) checkReady(ctx context.Context) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", r.Address())
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // nothing was written that matters
	if _, err := fmt.Fprint(conn, "PING\r\n"); err != nil {
		return err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && strings.HasPrefix(line, "-LOADING") {
		err = errors.New("it is loading")
	}
	return err
}

// Address returns the host and port of the server.
func (r *RedisServer) Address() string {
	if r.given != nil {
		return r.given.Host
	}
	return r.address()
}

// URL returns the URL of the server.
func (r *RedisServer) URL() string {
	if r.given != nil {
		return r.given.String()
	}
	return "redis://" + r.Address()
}

// Own reports whether this process started the server.
func (r *RedisServer) Own() bool { return r.given == nil }

// Kill simulates a crash by sending SIGKILL.
func (r *RedisServer) Kill(tb testing.TB) {
	tb.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.given != nil {
		tb.Skip("RHEO_TEST_REDIS_URL is set, and that server is not ours to kill")
	}
	r.killProcess()
}

// Restart starts the server again after a Kill, on the same port and data.
func (r *RedisServer) Restart(tb testing.TB) {
	tb.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.server != nil {
		return
	}
	if err := r.start(context.WithoutCancel(tb.Context())); err != nil {
		tb.Fatal(err)
	}
}

// Empty removes the server's data. Call it while the server is down.
func (r *RedisServer) Empty(tb testing.TB) {
	tb.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.given != nil || r.server != nil {
		tb.Fatal("the server is not ours, or it is up")
	}
	if err := os.RemoveAll(filepath.Join(r.dir, "appendonlydir")); err != nil {
		tb.Fatal(err)
	}
}
