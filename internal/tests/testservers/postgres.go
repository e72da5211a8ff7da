package testservers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Cluster is a PostgreSQL server with its data.
type Cluster struct {
	instance
	bin   string   // directory of the server's programs
	extra []string // the test's own settings

	given     *url.URL // from RHEO_TEST_POSTGRES_URL; we must not stop that server
	databases atomic.Int64
}

var sharedPostgres sharedServer[*Cluster]

// Postgres returns this process's shared cluster. That is the one at RHEO_TEST_POSTGRES_URL if it is set, and otherwise
// one that starts on first use.
func Postgres(tb testing.TB) *Cluster {
	tb.Helper()
	server, err := sharedPostgres.startOnce(func() (*Cluster, error) { return open(tb.Context()) })
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start PostgreSQL: %w", err))
	}
	return server
}

// OwnPostgres starts a cluster for one test, which may kill it. Settings such as "fsync=on" override the defaults.
func OwnPostgres(tb testing.TB, settings ...string) *Cluster {
	tb.Helper()
	tier.Ordinary(tb)
	c, err := createCluster(tb.Context(), settings...)
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start PostgreSQL: %w", err))
	}
	tb.Cleanup(func() { c.Kill(tb) })
	return c
}

func open(ctx context.Context) (*Cluster, error) {
	given := os.Getenv("RHEO_TEST_POSTGRES_URL")
	if given == "" {
		return createCluster(ctx)
	}
	u, err := url.Parse(given)
	if err != nil {
		return nil, errors.New("RHEO_TEST_POSTGRES_URL is not a URL")
	}
	return &Cluster{given: u}, nil
}

func createCluster(ctx context.Context, settings ...string) (*Cluster, error) {
	postgres, err := findProgram("postgres", "/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/opt/homebrew/bin")
	if err != nil {
		return nil, err
	}
	c := &Cluster{bin: filepath.Dir(postgres), extra: settings}
	if err := c.prepare("postgres"); err != nil {
		return nil, err
	}
	initdb := c.account.newCommand(ctx, c.dir, filepath.Join(c.bin, "initdb"),
		"--pgdata", c.dataDir(), "--username", "postgres", "--auth", "trust", "--encoding", "UTF8", "--locale", "C", "--no-sync")
	if out, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w: %s", err, out)
	}
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Cluster) dataDir() string { return filepath.Join(c.dir, "data") }

// settingsForSpeed returns the settings that differ between tests and benchmarks, which must measure what users get.
//
// Tests kill processes but never the machine, so they don't need fsync. They also create many databases, for each of
// which the server starts a process every autovacuum_naptime. With mmap, a killed server leaves nothing behind in
// /dev/shm.
func settingsForSpeed() []string {
	if bench := flag.Lookup("test.bench"); bench != nil && bench.Value.String() == "" {
		return []string{"fsync=off", "autovacuum_naptime=1min", "dynamic_shared_memory_type=mmap"}
	}
	return []string{"fsync=on", "autovacuum_naptime=5s"}
}

// start runs the server with the settings of a small production machine.
func (c *Cluster) start(ctx context.Context) error {
	log, err := os.OpenFile(c.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644) //nolint:gosec // a log
	if err != nil {
		return err
	}
	defer log.Close() //nolint:errcheck // the server has its own handle
	settings := []string{
		"listen_addresses=127.0.0.1", "unix_socket_directories=" + c.dir, "port=" + strconv.Itoa(c.port),
		"synchronous_commit=on", "max_connections=300", "shared_buffers=256MB", "max_wal_size=2GB",
		"log_min_messages=fatal",
	}
	settings = append(settings, settingsForSpeed()...)
	args := []string{"-D", c.dataDir()}
	for _, s := range append(settings, c.extra...) {
		args = append(args, "-c", s)
	}
	server := c.newServer(ctx, filepath.Join(c.bin, "postgres"), args...)
	server.Stdout = log
	server.Stderr = log
	if err := c.startProcess(server); err != nil {
		return err
	}
	return c.waitUntilReady(ctx, c.checkReady)
}

func (c *Cluster) checkReady(ctx context.Context) error {
	out, err := c.Run(ctx, "psql", "-d", c.URL("postgres"), "-XAtqc", "SELECT 1")
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// Run runs one of the server's client programs, such as psql or pg_dump.
func (c *Cluster) Run(ctx context.Context, program string, args ...string) (output string, err error) {
	path := program
	if c.bin != "" {
		path = filepath.Join(c.bin, program)
	}
	out, err := exec.CommandContext(ctx, path, args...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// URL returns the URL of a database in the cluster.
func (c *Cluster) URL(database string) string {
	if c.given != nil {
		u := *c.given
		u.Path = "/" + database
		return u.String()
	}
	return fmt.Sprintf("postgres://postgres@%s/%s?sslmode=disable", c.Address(), database)
}

// RequirePassword makes a server from [OwnPostgres] ask the role for its password.
func (c *Cluster) RequirePassword(tb testing.TB, role string) {
	tb.Helper()
	file := filepath.Join(c.dataDir(), "pg_hba.conf")
	rules, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, append([]byte("host all "+role+" all scram-sha-256\n"), rules...), 0o600)
	}
	if err == nil {
		_, err = c.Run(tb.Context(), "psql", "-Xq", "-d", c.URL("postgres"), "-c", "SELECT pg_reload_conf()")
	}
	if err != nil {
		tb.Fatal(err)
	}
}

// Address returns the host and port of the server.
func (c *Cluster) Address() string { return c.address() }

// Database creates a database for the test, and returns its URL.
func (c *Cluster) Database(tb testing.TB) string {
	tb.Helper()
	return c.URL(c.createDatabase(tb, "template1"))
}

// createDatabase copies a template, and returns the name of the copy.
func (c *Cluster) createDatabase(tb testing.TB, template string) string {
	tb.Helper()
	name := fmt.Sprintf("test_%d_%d", os.Getpid(), c.databases.Add(1))
	admin := c.URL("postgres")
	if out, err := c.Run(tb.Context(), "psql", "-d", admin, "-XAtqc", "CREATE DATABASE "+name+" TEMPLATE "+template); err != nil {
		tb.Fatalf("creating a database: %v: %s", err, out)
	}
	if c.given != nil { // a cluster that we started is removed as a whole
		tb.Cleanup(func() {
			if out, err := c.Run(context.WithoutCancel(tb.Context()), "psql", "-d", admin, "-XAtqc", "DROP DATABASE "+name+" WITH (FORCE)"); err != nil {
				tb.Errorf("dropping the database: %v: %s", err, out)
			}
		})
	}
	return name
}

// Kill sends SIGKILL to all of the server's processes. Unlike a machine crash, this loses nothing that the kernel has
// cached.
func (c *Cluster) Kill(tb testing.TB) {
	tb.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.given != nil {
		tb.Skip("RHEO_TEST_POSTGRES_URL is set, and that server is not ours to kill")
	}
	if c.server == nil {
		return
	}
	pid := c.server.Process.Pid
	// Suspend the postmaster so that it forks no more children, which would keep a new server from starting.
	suspendProcess(tb, pid)
	// On systems without this file, the children soon exit by themselves.
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	_ = syscall.Kill(pid, syscall.SIGKILL)
	for child := range strings.FieldsSeq(string(children)) {
		if n, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(n, syscall.SIGKILL)
		}
	}
	c.waitForExit()
}

// suspendProcess sends SIGSTOP and, where /proc is available, waits until the process has stopped.
func suspendProcess(tb testing.TB, pid int) {
	tb.Helper()
	_ = syscall.Kill(pid, syscall.SIGSTOP)
	stands := func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if _, state, found := strings.Cut(string(stat), ") "); err == nil && found && !strings.HasPrefix(state, "T") {
			return errors.New("it still runs")
		}
		return nil
	}
	// The caller kills the process even if this times out.
	_ = pollUntil(context.WithoutCancel(tb.Context()), time.Second, stands)
}

// Restart starts the server again after a Kill, on the same port and data.
func (c *Cluster) Restart(tb testing.TB) {
	tb.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.server != nil {
		return
	}
	// The old processes may need a moment to release their resources.
	const patience = time.Minute
	if err := pollUntil(context.WithoutCancel(tb.Context()), patience, func() error { return c.start(context.WithoutCancel(tb.Context())) }); err != nil {
		tb.Fatal(err)
	}
}

// Stop shuts the server down cleanly.
func (c *Cluster) Stop(tb testing.TB) {
	tb.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.given != nil || c.server == nil {
		return
	}
	if err := c.server.Process.Signal(syscall.SIGINT); err != nil {
		tb.Fatal(err)
	}
	c.waitForExit()
}
