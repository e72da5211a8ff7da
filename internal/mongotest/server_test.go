package mongotest_test

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/testservers"
)

// urlVariable names the server to use instead of FerretDB.
const urlVariable = "RHEO_TEST_MONGO_URL"

// server is a server that several tests share.
type server struct {
	once             sync.Once
	network, address string
	oneCommand       sync.Mutex // held while a command runs
	err              error
}

// servers has two servers, because each runs one command at a time. A test uses only one of them.
var (
	servers    [2]server
	nextServer atomic.Int64
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(testRun{m})
}

// testRun runs the tests and then the functions of afterTests, before goleak counts the goroutines.
type testRun struct{ m *testing.M }

func (r testRun) Run() int {
	defer testservers.Shutdown()
	flag.Parse()
	if *mongodFlag {
		if err := startReplicaSet(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	code := r.m.Run()
	for _, f := range afterTests.functions {
		f()
	}
	return code
}

var afterTests struct {
	mu        sync.Mutex
	functions []func()
}

// runAfterTests runs f after the last test.
func runAfterTests(f func()) {
	afterTests.mu.Lock()
	defer afterTests.mu.Unlock()
	afterTests.functions = append(afterTests.functions, f)
}

// realURL returns the URL of the server to use instead of FerretDB, or "".
func realURL() string { return os.Getenv(urlVariable) }

// chooseServer returns a server for the proxy of a test.
func chooseServer(tb testing.TB) *server {
	tb.Helper()
	if realURL() != "" {
		u, err := url.Parse(realURL())
		if err != nil {
			tb.Fatal(err)
		}
		if u.Scheme != "mongodb" || strings.Contains(u.Host, ",") || u.Query().Get("tls") == "true" || u.Query().Get("ssl") == "true" {
			tb.Skip("the proxy does not work with this server")
		}
		host := u.Host
		if u.Port() == "" {
			host = net.JoinHostPort(u.Hostname(), "27017")
		}
		return &server{network: "tcp", address: host}
	}
	s := &servers[nextServer.Add(1)%int64(len(servers))]
	s.once.Do(func() { s.err = s.start() })
	if s.err != nil {
		tb.Fatal(s.err)
	}
	return s
}

// start starts FerretDB in a directory of its own.
func (s *server) start() error {
	program, err := buildFerretDB()
	if err != nil {
		return err
	}
	directory, err := os.MkdirTemp("", "rheo-ferretdb")
	if err != nil {
		return err
	}
	command := exec.Command(program, directory)
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}
	runAfterTests(func() {
		_ = input.Close() // this ends the program
		_ = command.Wait()
		_ = os.RemoveAll(directory)
	})
	s.network, s.address = "unix", filepath.Join(directory, "ferretdb.sock")
	return waitForListener(s.network, s.address)
}

var buildFerretDB = sync.OnceValues(func() (string, error) { return buildProgram("off", ".", "./cmd/ferretdb") })

// buildProgram builds a program without the flags of the test run.
func buildProgram(workFile, directory, pkg string) (program string, err error) {
	output, err := os.MkdirTemp("", "rheo-build")
	if err != nil {
		return "", err
	}
	runAfterTests(func() { _ = os.RemoveAll(output) })
	program = filepath.Join(output, filepath.Base(pkg))
	command := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, pkg)
	command.Dir, command.Env = directory, append(os.Environ(), "GOWORK="+workFile)
	if out, err := command.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return program, nil
}

// waitForListener returns when a server listens at the address.
func waitForListener(network, address string) error {
	deadline := time.Now().Add(2 * time.Minute)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for range tick.C {
		conn, err := net.Dial(network, address)
		if err == nil {
			return conn.Close()
		}
		if time.Now().After(deadline) {
			return errors.Join(errors.New("the server does not listen"), err)
		}
	}
	return nil
}
