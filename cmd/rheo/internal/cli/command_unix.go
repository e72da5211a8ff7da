//go:build unix

package cli

import (
	"context"
	"errors"
	"os/exec"
	"syscall"
)

// newShellCommand puts the command in its own process group, so that Ctrl-C in the terminal doesn't reach it, and so
// that killing it also kills its children.
func newShellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	killWithParent(cmd.SysProcAttr)
	cmd.Cancel = func() error { return killProcessGroup(cmd) }
	return cmd
}

func killProcessGroup(cmd *exec.Cmd) error {
	err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	if errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}
