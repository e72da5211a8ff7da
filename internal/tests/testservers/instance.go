package testservers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// instance implements the life cycle that all servers share. Call prepare once, and then startProcess, waitUntilReady
// and killProcess any number of times, with the same port and data.
type instance struct {
	account account
	dir     string // holds the data, the socket and the log
	port    int

	mu     sync.Mutex // taken by exported methods such as Kill and Restart, never by those in this file
	server *exec.Cmd  // nil while the server is down
	exited chan struct{}
}

// PID returns the process ID of a running server.
func (in *instance) PID() int { return in.server.Process.Pid }

func (in *instance) prepare(name string) (err error) {
	if in.account, err = serverAccount(); err != nil {
		return err
	}
	if in.port, err = ReservePort(); err != nil {
		return err
	}
	if in.dir, err = in.account.makeTempDir("rheo-" + name + "-"); err != nil {
		return err
	}
	return startCleaner(in.dir)
}

func (in *instance) address() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(in.port)) }

func (in *instance) logFile() string { return filepath.Join(in.dir, "log") }

// killFile is where a server may record its PID. The cleaner then uses SIGKILL, because a graceful shutdown can take
// seconds.
func (in *instance) killFile() string { return filepath.Join(in.dir, "server.kill") }

// newServer returns a command that outlives ctx.
func (in *instance) newServer(ctx context.Context, program string, args ...string) *exec.Cmd {
	return in.account.newCommand(context.WithoutCancel(ctx), in.dir, program, args...)
}

func (in *instance) startProcess(server *exec.Cmd) error {
	if err := server.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	servers.Go(func() {
		_ = server.Wait()
		_ = os.Remove(in.killFile()) // the PID may be reused
		close(exited)
	})
	in.server = server
	in.exited = exited
	return nil
}

// waitUntilReady polls until check returns nil. If the server exits or takes too long, the error includes the tail of
// its log.
func (in *instance) waitUntilReady(ctx context.Context, check func(context.Context) error) error {
	const patience = 2 * time.Minute
	const logBytes = 16 << 10
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	err := pollUntil(ctx, patience, func() error {
		select {
		case <-in.exited:
			giveUp()
			return errors.New("it has ended")
		default:
			return check(ctx)
		}
	})
	if err != nil {
		log, _ := os.ReadFile(in.logFile())
		return fmt.Errorf("the server in %s did not start: %w\n%s", in.dir, err, log[max(0, len(log)-logBytes):])
	}
	return nil
}

func (in *instance) killProcess() {
	if in.server != nil {
		_ = in.server.Process.Kill() // it may have exited already
		in.waitForExit()
	}
}

func (in *instance) waitForExit() {
	<-in.exited
	in.server = nil
}

// sharedServer starts a server on first use, and returns the same result to all later tests.
type sharedServer[T any] struct {
	once   sync.Once
	server T
	err    error
}

func (s *sharedServer[T]) startOnce(start func() (T, error)) (T, error) {
	s.once.Do(func() { s.server, s.err = start() })
	return s.server, s.err
}
