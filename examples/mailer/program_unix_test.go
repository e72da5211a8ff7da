//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rheo-go/rheo/examples/internal/demotest"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestProgramRunsUntilCtrlC(t *testing.T) {
	tier.Ordinary(t)
	program := filepath.Join(t.TempDir(), "mailer")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	out := demotest.NewOutput()
	command := exec.CommandContext(t.Context(), program)
	command.Dir = t.TempDir()
	command.Stderr = out
	must(t, command.Start())
	out.Await(t, "welcome, alice", 1)
	must(t, command.Process.Signal(os.Interrupt))
	if err := command.Wait(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
