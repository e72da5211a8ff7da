package testservers

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// MySQLServer is a MariaDB or MySQL server with its data. Its root user has no password.
type MySQLServer struct {
	instance
	program  string
	isOracle bool // MySQL, not MariaDB
	settings []string

	databases atomic.Int64
}

var sharedMySQL sharedServer[*MySQLServer]

// MySQL returns this process's shared server, which starts on first use. It is MariaDB, unless RHEO_TEST_MYSQLD is the
// path to MySQL's mysqld.
func MySQL(tb testing.TB) *MySQLServer {
	tb.Helper()
	server, err := sharedMySQL.startOnce(func() (*MySQLServer, error) { return startMySQL(tb.Context(), nil) })
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start MySQL: %w", err))
	}
	return server
}

// OwnMySQL starts a server for one test, which may kill it. The settings are command-line options.
func OwnMySQL(tb testing.TB, settings ...string) *MySQLServer {
	tb.Helper()
	tier.Ordinary(tb)
	s, err := startMySQL(tb.Context(), settings)
	if err != nil {
		skipOrFail(tb, err)
	}
	tb.Cleanup(func() { s.Kill(tb) })
	return s
}

func startMySQL(ctx context.Context, settings []string) (*MySQLServer, error) {
	s, err := newMySQL(os.Getenv("RHEO_TEST_MYSQLD"))
	if err != nil {
		return nil, err
	}
	s.settings = settings
	if err := s.createData(ctx); err != nil {
		return nil, err
	}
	err = s.startServer(ctx)
	return s, err
}

// newMySQL returns a server whose data hasn't been created yet. An empty mysqld selects MariaDB.
func newMySQL(mysqld string) (s *MySQLServer, err error) {
	s = &MySQLServer{program: mysqld, isOracle: mysqld != ""}
	if !s.isOracle {
		if s.program, err = findProgram("mariadbd", "/usr/sbin", "/opt/homebrew/bin"); err != nil {
			return nil, err
		}
	}
	err = s.prepare("mysql")
	return s, err
}

// listArguments returns the options for a small production machine, followed by more.
func (s *MySQLServer) listArguments(more ...string) []string {
	args := []string{"--no-defaults", "--datadir=" + filepath.Join(s.dir, "data"), "--tmpdir=" + s.dir, "--innodb-buffer-pool-size=256M"}
	if s.isOracle {
		args = append(args, "--loose-mysqlx=OFF")
	}
	if slices.Contains(settingsForSpeed(), "fsync=off") {
		args = append(args, "--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0", "--loose-debug-no-sync", "--performance-schema=OFF")
	}
	return append(args, more...)
}

func (s *MySQLServer) createData(ctx context.Context) error {
	name := "mariadb-install-db"
	args := s.listArguments("--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve")
	if s.isOracle {
		name = s.program
		args = s.listArguments("--initialize-insecure")
	}
	if out, err := s.account.newCommand(ctx, s.dir, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

func (s *MySQLServer) startServer(ctx context.Context, more ...string) error {
	args := s.listArguments("--bind-address=127.0.0.1", "--port="+strconv.Itoa(s.port), "--socket="+s.Socket(), "--log-error="+s.logFile(),
		"--max-connections=600")
	if err := s.startProcess(s.newServer(ctx, s.program, slices.Concat(args, s.settings, more)...)); err != nil {
		return err
	}
	if err := os.WriteFile(s.killFile(), []byte(strconv.Itoa(s.server.Process.Pid)), 0o600); err != nil {
		return err
	}
	return s.waitUntilReady(ctx, s.checkReady)
}

func (s *MySQLServer) checkReady(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", s.Socket()) // much cheaper than starting the client
	if err != nil {
		return err
	}
	_ = conn.Close()
	// A Galera node refuses to read tables until it has joined its cluster.
	_, err = s.RunSQL(ctx, "SELECT COUNT(*) FROM mysql.db")
	return err
}

// RunSQL runs statements with the mariadb client, and returns their rows.
func (s *MySQLServer) RunSQL(ctx context.Context, statements string) (string, error) {
	client := exec.CommandContext(ctx, "mariadb", "--no-defaults", "--socket="+s.Socket(), "--user=root", "--skip-ssl", "--skip-column-names")
	client.Stdin = strings.NewReader(statements)
	out, err := client.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("mariadb: %w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Address returns the TCP address of the server.
func (s *MySQLServer) Address() string { return s.address() }

// Socket returns the path of the server's Unix socket.
func (s *MySQLServer) Socket() string { return filepath.Join(s.dir, "socket") }

// CreateDatabase creates a database for the test, and returns its name.
func (s *MySQLServer) CreateDatabase(tb testing.TB) string {
	tb.Helper()
	name := fmt.Sprintf("test_%d_%d", s.port, s.databases.Add(1))
	if _, err := s.RunSQL(tb.Context(), "CREATE DATABASE "+name); err != nil {
		tb.Fatal(err)
	}
	return name
}

// DSN returns the driver's connection string for a database.
func (s *MySQLServer) DSN(database string) string { return "root@tcp(" + s.Address() + ")/" + database }

// URL returns a database's URL for the rheo command.
func (s *MySQLServer) URL(database string) string {
	return "mysql://root@" + s.Address() + "/" + database
}

// Kill simulates a crash by sending SIGKILL.
func (s *MySQLServer) Kill(tb testing.TB) {
	tb.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.killProcess()
}

// Restart starts the server again after Kill, with the same port and data.
func (s *MySQLServer) Restart(tb testing.TB) {
	tb.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil {
		return
	}
	if err := s.startServer(context.WithoutCancel(tb.Context())); err != nil {
		tb.Fatal(err)
	}
}
