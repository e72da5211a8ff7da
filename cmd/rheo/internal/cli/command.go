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

// With rheo consume --exec, the handler is a shell command. This file runs the command for an event and converts its
// exit code to an outcome. It also makes sure that the command doesn't outlive this process, which holds the event's
// lease.

// exitReject is the exit code with which a command rejects its event. It is EX_DATAERR of sysexits.h.
const exitReject = 65

func isRejection(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == exitReject
}

// runCommand runs the --exec command. If the command fails, the end of its stderr becomes the error message.
func (c *consumption) runCommand(ctx context.Context, stdin []byte, environment []string) error {
	cmd := newShellCommand(ctx, c.options.exec)
	cmd.Env = append(os.Environ(), environment...)
	cmd.Stdin = bytes.NewReader(stdin)
	stdout := &lineWriter{to: c.app.stdout}
	stderr := &lineWriter{to: c.app.stderr}
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	// The command's background processes may keep its output open. We kill them afterwards, so don't wait long for
	// them.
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

// children tracks the running commands, so that we can kill them before exiting.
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
	_ = killProcessGroup(cmd) // kill any background processes that it left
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

// killAll kills all commands and prevents new ones from starting.
func (c *children) killAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for cmd := range c.running {
		_ = killProcessGroup(cmd)
	}
}

// lineWriter forwards only whole lines, so that the output of concurrent commands doesn't interleave within a line.
type lineWriter struct {
	to   io.Writer
	part []byte // an incomplete line
	end  []byte // the last maxEnd bytes written
	err  error
}

const (
	maxPart = 64 << 10
	maxEnd  = 400
)

// Write never fails. flush returns any error instead, so that a broken output doesn't make the command fail.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.end = lastBytes(append(w.end, lastBytes(p)...))
	w.part = append(w.part, p...)
	complete := bytes.LastIndexByte(w.part, '\n') + 1
	if complete == 0 && len(w.part) > maxPart {
		complete = len(w.part)
	}
	w.forward(complete)
	return len(p), nil
}

func (w *lineWriter) forward(n int) {
	if n == 0 || w.err != nil {
		return
	}
	_, w.err = w.to.Write(w.part[:n])
	w.part = append(w.part[:0], w.part[n:]...)
}

func (w *lineWriter) flush() error {
	w.forward(len(w.part))
	return w.err
}

func lastBytes(p []byte) []byte { return p[max(0, len(p)-maxEnd):] }
