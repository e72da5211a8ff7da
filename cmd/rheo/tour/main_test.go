package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// asTour makes the test program behave like the command. The process that the tour starts inherits it.
const asTour = "RHEO_TEST_AS_TOUR"

func TestMain(m *testing.M) {
	if os.Getenv(asTour) != "" {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

// TestTour checks that the tour reaches its end. The tests of `rheo demo` check what it prints.
func TestTour(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), asTour+"=1")
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	for _, want := range []string{"The two processes together saw 1,707 IDs; alarms has 0 left", "AppendTx", "go run ./cmd/rheo demo", "To install rheo"} {
		if !strings.Contains(string(output), want) {
			t.Errorf("lacks %q:\n%s", want, output)
		}
	}
}
