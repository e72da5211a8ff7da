package testservers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// skipOrFail skips a test whose server is unavailable, or fails it if servers are required.
func skipOrFail(tb testing.TB, err error) {
	tb.Helper()
	if os.Getenv("RHEO_TEST_REQUIRE") != "" {
		tb.Fatalf("RHEO_TEST_REQUIRE is set, and %v", err)
	}
	tb.Skipf("%v", err)
}

// account is the user that runs the servers. serverAccount never chooses root, because PostgreSQL refuses to run as
// root.
type account struct {
	credential *syscall.Credential // nil for the user that runs the tests
	uid, gid   int
	name       string
}

func serverAccount() (account, error) {
	me, err := user.Current()
	if err != nil {
		return account{}, err
	}
	if os.Getuid() != 0 {
		return account{uid: os.Getuid(), gid: os.Getgid(), name: me.Username}, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		u, err := user.Lookup(name)
		if err != nil {
			continue
		}
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		return account{
			credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, uid: uid, gid: gid, name: name,
		}, nil
	}
	return account{}, errors.New("there is no unprivileged user to run a server as")
}

// newCommand returns a command that runs as the account, in its own session so that Ctrl-C doesn't reach it.
func (a account) newCommand(ctx context.Context, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C", "HOME="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: a.credential}
	return cmd
}

// cleaner is a shell process that stops a server and removes its files, even if the tests are killed.
type cleaner struct {
	pipe io.WriteCloser
	cmd  *exec.Cmd
}

var cleaners struct {
	sync.Mutex
	list []*cleaner
}

// startCleaner starts a cleaner for dir. When this process exits, the cleaner kills the processes listed in dir's *.pid
// and *.kill files, and removes dir.
func startCleaner(dir string) error {
	const script = `cat >/dev/null
for f in "$1"/*.pid "$1"/*/postmaster.pid; do [ -f "$f" ] && kill -QUIT "$(head -n 1 "$f")" 2>/dev/null; done
for f in "$1"/*.kill; do [ -f "$f" ] && kill -KILL "$(cat "$f")" 2>/dev/null; done
for i in 1 2 3 4 5 6 7 8 9 10; do rm -rf "$1" 2>/dev/null; [ -e "$1" ] || exit 0; sleep 0.1; done`
	cmd := exec.Command("sh", "-c", script, "sh", dir) //nolint:noctx // it outlives every context
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	pipe, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	cleaners.Lock()
	defer cleaners.Unlock()
	cleaners.list = append(cleaners.list, &cleaner{pipe: pipe, cmd: cmd})
	return nil
}

// Shutdown stops every server that this process started, and removes their data.
func Shutdown() {
	cleaners.Lock()
	defer cleaners.Unlock()
	for _, k := range cleaners.list {
		_ = k.pipe.Close()
	}
	for _, k := range cleaners.list {
		_ = k.cmd.Wait()
	}
	cleaners.list = nil
	servers.Wait()
}

// servers tracks the goroutines that wait for servers to exit.
var servers sync.WaitGroup

// Main wraps m so that [Shutdown] runs after the tests.
func Main(m *testing.M) Tests { return Tests{m} }

// Tests wraps the [testing.M] of a TestMain.
type Tests struct{ m *testing.M }

// Run runs the tests, and then stops the servers that they started.
func (t Tests) Run() int {
	defer Shutdown()
	return t.m.Run()
}

func (a account) makeTempDir(pattern string) (string, error) {
	dir, err := os.MkdirTemp("", pattern)
	if err != nil {
		return "", err
	}
	if err := os.Chmod(dir, 0o755); err != nil { //nolint:gosec // the server's socket is in it
		return "", err
	}
	return dir, os.Chown(dir, a.uid, a.gid)
}

// pollUntil polls until check returns nil. If that takes longer than limit, it returns check's last error.
func pollUntil(ctx context.Context, limit time.Duration, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("after %v: %w", limit, err)
		}
	}
}

// findProgram looks for a program on the PATH, and then in the given directories, which may be glob patterns.
func findProgram(name string, places ...string) (string, error) {
	if found, err := exec.LookPath(name); err == nil {
		if target, err := filepath.EvalSymlinks(found); err == nil {
			return target, nil
		}
	}
	for _, place := range places {
		matches, _ := filepath.Glob(filepath.Join(place, name)) // the patterns are constants
		if len(matches) > 0 {
			return matches[len(matches)-1], nil
		}
	}
	debian := map[string]string{"postgres": "postgresql", "mariadbd": "mariadb-server", "libgalera_smm.so": "galera-4"}
	return "", fmt.Errorf("%s is not installed (Debian: apt-get install %s)", name, cmp.Or(debian[name], name))
}
