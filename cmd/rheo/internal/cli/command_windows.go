package cli

import (
	"context"
	"os/exec"
)

func newShellCommand(ctx context.Context, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "cmd", "/C", line)
}

// killProcessGroup kills only the command, not its children, because Windows has no kill by process group.
func killProcessGroup(cmd *exec.Cmd) error { return cmd.Process.Kill() }
