package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rheo-go/rheo/examples/internal/demotest"
)

// The program is killed in the middle of its work, and started again in the same directory.
func TestFirstProgramSurvivesKill(t *testing.T) {
	program := filepath.Join(t.TempDir(), "first")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	dir := t.TempDir()
	for range 3 {
		out := demotest.NewOutput()
		command := exec.CommandContext(t.Context(), program)
		command.Dir, command.Stderr = dir, out
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		out.Await(t, "bill alice: 12", 1)
		if err := command.Process.Kill(); err != nil {
			t.Error(err)
		}
		_ = command.Wait() // it was killed
	}
}
