package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// With rheo consume --exec, a shell command is the handler. This file runs it for an event, turns its exit code into
// the outcome, and makes sure that it does not outlive this process, which holds its lease.

// exitReject is the exit code with which a command rejects its event. It is EX_DATAERR of sysexits.h.
const exitReject = 65

// isRejection reports whether the error comes from a command that has rejected its event.
func isRejection(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == exitReject
}

// runCommand runs the command of --exec. If it fails, the last lines of its standard error are the reason.
func (c *consumption) runCommand(ctx context.Context, stdin []byte, environment []string) error {
	cmd := newShellCommand(ctx, c.options.exec)
	cmd.Env = append(os.Environ(), environment...)
	cmd.Stdin = bytes.NewReader(stdin)
	stdout := &lineWriter{to: c.app.stdout}
	stderr := &lineWriter{to: c.app.stderr}
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	// Processes that the command has left in the background may keep the output open. They are killed, so do not wait for them.
	cmd.WaitDelay = time.Second
	err := c.app.children.run(cmd)
	if failure := errors.Join(stdout.flush(), stderr.flush()); failure != nil {
		c.stop(outputError(failure))
	}
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if said := strings.TrimSpace(string(stderr.end)); said != "" {
		err = fmt.Errorf("%s (%w)", said, err)
	}
	if isRejection(err) {
		return rheo.Reject(err)
	}
	return err
}

// describeDelivery returns the environment variables that describe the event to the command.
func describeDelivery(d *rheo.Delivery) []string {
	metadata := d.Metadata
	if metadata == nil {
		metadata = map[string]string{}
	}
	return []string{
		"RHEO_ID=" + d.ID,
		"RHEO_STREAM=" + d.Stream,
		"RHEO_GROUP=" + d.Group,
		"RHEO_PARTITION=" + strconv.Itoa(d.Partition),
		"RHEO_SEQUENCE=" + strconv.FormatInt(d.Sequence, 10),
		"RHEO_TIMESTAMP=" + d.Timestamp.Format(time.RFC3339Nano),
		"RHEO_KEY=" + d.Key,
		"RHEO_TYPE=" + d.Type,
		"RHEO_METADATA=" + string(rheo.JSON(metadata)),
		"RHEO_ATTEMPT=" + strconv.Itoa(d.Attempt),
		"RHEO_LAST_ERROR=" + d.LastError,
	}
}

// children has the commands that run now, so that they end with this process.
type children struct {
	mu      sync.Mutex
	running map[*exec.Cmd]struct{}
	closed  bool
}

var errEnding = errors.New("the process ends")

func (c *children) run(cmd *exec.Cmd) error {
	if err := c.start(cmd); err != nil {
		return err
	}
	err := cmd.Wait()
	_ = killProcessGroup(cmd) // what it has left in the background
	c.mu.Lock()
	delete(c.running, cmd)
	c.mu.Unlock()
	return err
}

func (c *children) start(cmd *exec.Cmd) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errEnding
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if c.running == nil {
		c.running = make(map[*exec.Cmd]struct{})
	}
	c.running[cmd] = struct{}{}
	return nil
}

// killAll kills all commands. After that, none can start.
func (c *children) killAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for cmd := range c.running {
		_ = killProcessGroup(cmd)
	}
}

// lineWriter passes on whole lines, so that the lines of commands that run at the same time do not mix.
type lineWriter struct {
	to   io.Writer
	part []byte // an incomplete line
	end  []byte // the last bytes of everything that was written
	err  error
}

const (
	maxPart = 64 << 10
	maxEnd  = 400
)

// Write implements [io.Writer]. Its errors come from flush, so that the command does not get them.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.end = lastBytes(append(w.end, lastBytes(p)...))
	w.part = append(w.part, p...)
	complete := bytes.LastIndexByte(w.part, '\n') + 1
	if complete == 0 && len(w.part) > maxPart {
		complete = len(w.part)
	}
	w.passOn(complete)
	return len(p), nil
}

// passOn writes the first n bytes of part.
func (w *lineWriter) passOn(n int) {
	if n == 0 || w.err != nil {
		return
	}
	_, w.err = w.to.Write(w.part[:n])
	w.part = append(w.part[:0], w.part[n:]...)
}

func (w *lineWriter) flush() error {
	w.passOn(len(w.part))
	return w.err
}

func lastBytes(p []byte) []byte { return p[max(0, len(p)-maxEnd):] }
