package filestore_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/casesample"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// toolStore makes all its calls through the socket of a service.
type toolStore struct {
	*filestore.Store
	service *testStore
}

func TestConformanceThroughSocket(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	open := func(t *testing.T, dir string, clock storekit.Clock) rheo.Store {
		t.Helper()
		return toolStore{filestore.Join(dir, nil), openStore(t, dir, clock.(*storetest.Clock))}
	}
	sample := casesample.New(storetest.Cases(), 3)
	storetest.Run(t, storetest.Config{
		Scale:            0.1,
		UnlimitedWaiting: tier.IsLong(),
		Timeout:          10 * time.Minute, // with the race detector, encoding large events takes half a minute of CPU
		Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
			t.Helper()
			sample.LimitLedger(t)
			return open(t, makeShortDir(t), clock)
		},
		Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			tool := s.(toolStore)
			tool.service.must(errors.Join(tool.Close(), tool.service.Close()))
			return open(t, tool.service.Dir(), clock)
		},
		Join: func(_ *testing.T, s rheo.Store, _ storekit.Clock) rheo.Store {
			return filestore.Join(s.(toolStore).service.Dir(), nil)
		},
	})
}

// makeShortDir returns a directory whose path fits into the address of a socket.
func makeShortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "") //nolint:usetesting // t.TempDir has the name of the test
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// joinAsTool returns a store that does not wait for a process that is starting or stopping.
func (s *testStore) joinAsTool() *testStore {
	tool := filestore.Join(s.Dir(), &filestore.Options{OpenTimeout: time.Nanosecond})
	s.Cleanup(func() { _ = tool.Close() })
	return &testStore{T: s.T, Store: tool, stream: rheo.New(tool, nil).Stream("s")}
}

func (s *testStore) socketPath() string { return filepath.Join(s.Dir(), "rheo.sock") }

func (s *testStore) tryChange() error {
	return s.EnsureStream(s.Context(), "new", rheo.StreamConfig{Partitions: 1})
}

// replaceSocket answers one connection in place of the store. It sends the greeting, reads the request, and calls then.
func (s *testStore) replaceSocket(greeting string, then func(net.Conn)) {
	_ = os.Remove(s.socketPath())
	l, err := net.Listen("unix", s.socketPath())
	s.must(err)
	var serving sync.WaitGroup
	serving.Go(func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			fmt.Fprintln(conn, greeting)
			_, _ = bufio.NewReader(conn).ReadString('\n')
			then(conn)
		}
	})
	s.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
}

func TestToolLeavesDirectoryToService(t *testing.T) {
	t.Parallel()
	service := newStore(t, 1, rheo.GroupConfig{})
	tool := service.joinAsTool()
	tool.fill(0, 1)
	service.must(service.Close())
	_, err := os.Stat(service.socketPath())
	service.fails(err, fs.ErrNotExist)
	tool.fails(tool.tryChange(), rheo.ErrUnavailable)

	hints, stop := tool.Notify("s")
	defer stop()
	service = openStore(t, service.Dir(), service.clock)
	<-hints // the tool has connected again
	service.fill(0, 1)
	<-hints
	if last := tool.last(0); last != 2 {
		t.Errorf("the tool sees %d events, want 2", last)
	}
}

// Each tool ends while others make calls through it. No call may fail.
func TestToolsTakeOverFromEachOther(t *testing.T) {
	t.Parallel()
	const tools, rounds = 4, 15
	s := newStore(t, 1, rheo.GroupConfig{})
	s.must(s.Close())
	var running sync.WaitGroup
	for range tools {
		running.Go(func() {
			for range rounds {
				tool := filestore.Join(s.Dir(), &filestore.Options{OpenTimeout: time.Minute})
				_, err := rheo.New(tool, nil).Stream("s").Append(t.Context(), rheo.Event{Payload: []byte("1")})
				if err := errors.Join(err, tool.Close()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	running.Wait()
	if last := s.joinAsTool().last(0); last != tools*rounds {
		t.Errorf("there are %d events, want %d", last, tools*rounds)
	}
}

func TestStaleSocketIsReplacedByPrivateOne(t *testing.T) {
	t.Parallel()
	dir := makeShortDir(t)
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, "rheo.sock")})
	if err != nil {
		t.Fatal(err)
	}
	stale.SetUnlinkOnClose(false)
	stale.Close()
	s := openStore(t, dir, storetest.NewClock())
	s.must(s.joinAsTool().tryChange())
	info, err := os.Stat(s.socketPath())
	s.must(err)
	if info.Mode() != fs.ModeSocket|0o600 {
		t.Errorf("the socket has mode %v", info.Mode())
	}
}

func TestSocketWithLongPath(t *testing.T) {
	t.Parallel()
	s := openStore(t, filepath.Join(t.TempDir(), strings.Repeat("long", 50)), storetest.NewClock())
	s.must(s.joinAsTool().tryChange())
}

func TestServiceWorksWithoutSocket(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "rheo.sock", "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	s := openStore(t, dir, storetest.NewClock())
	s.must(s.tryChange())
	err := s.joinAsTool().tryChange()
	s.fails(err, rheo.ErrUnavailable)
	if !strings.Contains(err.Error(), "cannot create rheo.sock") {
		t.Errorf("the error does not say why: %v", err)
	}
}

func TestCallWithoutAnswer(t *testing.T) {
	t.Parallel()
	s := openStore(t, makeShortDir(t), storetest.NewClock())
	tool := s.joinAsTool()
	for _, c := range []struct {
		isChange, isCancelled bool
		want                  error
	}{
		{false, false, rheo.ErrUnavailable},
		{false, true, context.Canceled},
		{true, false, io.EOF},
		{true, true, context.Canceled},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		s.replaceSocket(`{"Version":1}`, func(conn net.Conn) {
			if c.isCancelled {
				cancel()
				_, _ = io.Copy(io.Discard, conn)
			}
		})
		var err error
		if c.isChange {
			err = tool.DeleteStream(ctx, "s")
		} else {
			_, err = tool.Streams(ctx)
		}
		cancel()
		if !errors.Is(err, c.want) || errors.Is(err, rheo.ErrAmbiguous) != c.isChange {
			t.Errorf("%+v: the error is %v", c, err)
		}
	}
}

func TestAmbiguousCommitReachesTool(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.OnCommit(func(tx *bbolt.Tx) error { return errors.Join(tx.Commit(), errors.New("sync failed")) })
	tool := s.joinAsTool()
	tool.fails(tool.tryChange(), rheo.ErrAmbiguous)
	tool.fails(tool.tryChange(), rheo.ErrRefused)
}

func TestToolOfAnotherRelease(t *testing.T) {
	t.Parallel()
	s := openStore(t, makeShortDir(t), storetest.NewClock())
	s.must(s.tryChange())
	for _, request := range []string{
		`{"Message":{"Method":"RenameStream"}}`,
		`{"Message":{"Method":"DeleteStream","Stream":"new","DryRun":true}}`,
		`{"Message":{"Method":"Append","Events":[{}]}}`,
		`GET / HTTP/1.1`,
	} {
		conn, err := net.Dial("unix", s.socketPath())
		s.must(err)
		fmt.Fprintln(conn, request)
		var greeting, reply json.RawMessage
		d := json.NewDecoder(conn)
		s.must(errors.Join(d.Decode(&greeting), d.Decode(&reply), conn.Close()))
		if !strings.Contains(string(reply), `["unsupported"]`) {
			t.Errorf("%s: the reply is %s", request, reply)
		}
	}
	s.replaceSocket(`{"Version":2}`, func(net.Conn) {})
	s.fails(s.joinAsTool().tryChange(), rheo.ErrUnsupported)
}

func TestSilentToolDoesNotBlockClose(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := openStore(t, makeShortDir(t), storetest.NewClock())
	conn, err := net.Dial("unix", s.socketPath())
	s.must(err)
	defer conn.Close()
	_, err = bufio.NewReader(conn).ReadString('\n')
	s.must(err)
	s.must(s.Close())
}

func TestTimePassesInSynctest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, rheo.GroupConfig{})
		_, err := os.Stat(s.socketPath())
		s.fails(err, fs.ErrNotExist)
		time.Sleep(time.Hour)
		s.fill(0, 1)
	})
}
