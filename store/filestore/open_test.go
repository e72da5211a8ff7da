package filestore_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/storetest"
)

// refused checks that the directory cannot be opened. The error must be of this kind and contain all parts.
func refused(t *testing.T, dir string, kind error, parts ...string) {
	t.Helper()
	s := filestore.New(dir, nil)
	defer s.Close()
	_, err := s.Streams(t.Context())
	if err == nil {
		t.Fatal("it was opened")
	}
	if !errors.Is(err, kind) {
		t.Fatalf("the error is %v, want %q", err, kind)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Fatalf("the error %q does not contain %q", err, part)
		}
	}
	if text := err.Error(); strings.Contains(text, newerVersion) && (strings.Contains(text, "damage") || strings.Contains(text, "backup")) {
		t.Fatalf("the error %q blames the data, which is intact", err)
	}
}

// newerVersion is the message after a rollback, if the program cannot use the directory.
const newerVersion = "a newer version wrote this"

func TestNewOpensNothing(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "shop-data")
	s := filestore.New(dir, nil)
	s.Capabilities()
	_, stop := s.Notify("s")
	stop()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the directory exists: %v", err)
	}
	if _, err := s.Streams(t.Context()); !errors.Is(err, rheo.ErrClosed) {
		t.Fatalf("after Close: %v", err)
	}
}

// Calls that arrive while the first one opens the directory wait for it.
func TestFirstCallsAtOnce(t *testing.T) {
	t.Parallel()
	s := filestore.New(filepath.Join(t.TempDir(), "a", "b"), nil)
	defer s.Close()
	var calls sync.WaitGroup
	for range 20 {
		calls.Go(func() {
			if err := s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}); err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
}

func TestDirectoryInUseByThisProcess(t *testing.T) {
	t.Parallel()
	first := openStore(t, t.TempDir(), storetest.NewClock())
	refused(t, first.Dir(), rheo.ErrUnavailable, first.Dir(), "this process", fmt.Sprint(os.Getpid()))
	second := filestore.New(first.Dir(), &filestore.Options{OpenTimeout: time.Hour})
	defer second.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := second.Streams(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a call whose context ends while it waits: %v", err)
	}
	waited := make(chan error, 1)
	go func() {
		_, err := second.Streams(t.Context())
		waited <- err
	}()
	first.must(first.Close())
	first.must(<-waited)
}

// If a call cannot open the directory, the next call tries again.
func TestNextCallTriesAgain(t *testing.T) {
	t.Parallel()
	first := openStore(t, t.TempDir(), storetest.NewClock())
	second := filestore.New(first.Dir(), nil)
	defer second.Close()
	for range 2 {
		_, err := second.Streams(t.Context())
		first.fails(err, rheo.ErrUnavailable)
	}
	first.must(first.Close())
	_, err := second.Streams(t.Context())
	first.must(err)
}

// Close does not wait for the end of OpenTimeout.
func TestCloseWhileOpening(t *testing.T) {
	t.Parallel()
	first := openStore(t, t.TempDir(), storetest.NewClock())
	second := filestore.New(first.Dir(), &filestore.Options{OpenTimeout: time.Hour})
	waited := make(chan error, 1)
	go func() {
		_, err := second.Streams(t.Context())
		waited <- err
	}()
	first.must(second.Close())
	if err := <-waited; err == nil {
		t.Fatal("the call has worked")
	}
	_, err := second.Streams(t.Context())
	first.fails(err, rheo.ErrClosed)
}

func init() { children["hold"] = holdDirectory }

// holdDirectory uses the directory until its input ends.
func holdDirectory() error {
	s := filestore.New(childSetting("DIR"), nil)
	if err := s.Open(context.Background()); err != nil {
		return err
	}
	fmt.Println("open")
	_, _ = os.Stdin.Read(make([]byte, 1))
	return s.Close()
}

func TestDirectoryInUseByAnotherProcess(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = childEnvironment("hold", "DIR="+dir)
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "open\n" {
		t.Fatalf("the other process says %q: %v", line, err)
	}
	host, _ := os.Hostname()
	refused(t, dir, rheo.ErrUnavailable, dir, fmt.Sprintf("process %d on %s", cmd.Process.Pid, host), "stop that process")
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	openStore(t, dir, storetest.NewClock())
}

// closedStore returns the directory of a store with some events.
func closedStore(t *testing.T) string {
	t.Helper()
	s := newStore(t, 2, rheo.GroupConfig{})
	s.fill(0, 10)
	s.takes(2, "1/1", "2/1")
	s.must(s.Close())
	return s.Dir()
}

func TestMissingFiles(t *testing.T) {
	t.Parallel()
	db := func(dir string) string { return filepath.Join(dir, "rheo.db") }
	format := func(dir string) string { return filepath.Join(dir, "FORMAT") }
	tests := map[string]struct {
		damage func(dir string) error
		parts  []string
	}{
		"database":            {func(dir string) error { return os.Remove(db(dir)) }, []string{"rheo.db is missing"}},
		"database and format": {func(dir string) error { return errors.Join(os.Remove(db(dir)), os.Remove(format(dir))) }, []string{"rheo.db is missing", "leases.log"}},
		"empty database":      {func(dir string) error { return os.Truncate(db(dir), 0) }, []string{"rheo.db is empty"}},
		"short database":      {func(dir string) error { return os.Truncate(db(dir), 4096) }, []string{"rheo.db is damaged"}},
		"cut database":        {func(dir string) error { return os.Truncate(db(dir), 4*4096) }, []string{"rheo.db was truncated", "16384 bytes"}},
		"not a database":      {func(dir string) error { return os.WriteFile(db(dir), make([]byte, 1<<16), 0o600) }, []string{"rheo.db is damaged"}},
		"damaged format":      {func(dir string) error { return os.WriteFile(format(dir), []byte("hello"), 0o600) }, []string{"FORMAT is damaged"}},
		"newer format": {func(dir string) error {
			return os.WriteFile(format(dir), []byte("rheo embedded store, format 4\n"), 0o600)
		}, []string{"FORMAT has format 4", newerVersion}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := closedStore(t)
			if err := tt.damage(dir); err != nil {
				t.Fatal(err)
			}
			refused(t, dir, rheo.ErrRefused, append(tt.parts, dir)...)
			refused(t, dir, rheo.ErrRefused, tt.parts...) // the first attempt has unlocked the directory
		})
	}
}

func TestMissingFormat(t *testing.T) {
	t.Parallel()
	dir := closedStore(t)
	if err := os.Remove(filepath.Join(dir, "FORMAT")); err != nil {
		t.Fatal(err)
	}
	s := openStore(t, dir, storetest.NewClock())
	s.has(0, 10)
	if _, err := os.Stat(filepath.Join(dir, "FORMAT")); err != nil {
		t.Fatal(err)
	}
}

func TestForeignDatabase(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	foreign := filepath.Join(dir, "rheo.db")
	createBolt(t, foreign)
	refused(t, dir, rheo.ErrRefused, foreign, "format")
	if _, err := os.Stat(filepath.Join(dir, "FORMAT")); err == nil {
		t.Fatal("it has a FORMAT now")
	}
}

// If a process ends while it creates a store, the next one starts again.
func TestUnfinishedCreation(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rheo.db.tmp"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := openStore(t, dir, storetest.NewClock())
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}))
}

func TestImpossibleDirectory(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	refused(t, filepath.Join(file, "store"), rheo.ErrUnavailable, file)
	refused(t, "", rheo.ErrInvalid)
}

// A later lease log does not count for a database from a backup.
func TestDatabaseOlderThanLeaseLog(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	path := filepath.Join(s.Dir(), "rheo.db")
	s.must(s.Close())
	backup, err := os.ReadFile(path)
	s.must(err)
	s = openStore(t, s.Dir(), s.clock)
	s.fill(0, 2)
	s.must(s.ack(s.takes(1, "1/1")...))
	s.takes(1, "2/1")
	s.Abandon()
	s.must(os.WriteFile(path, backup, 0o600))
	s = openStore(t, s.Dir(), s.clock)
	s.fill(0, 2)
	s.takes(9, "1/1", "2/1")
}
