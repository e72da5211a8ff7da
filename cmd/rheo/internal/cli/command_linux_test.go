package cli

import (
	"os"
	"syscall"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
)

// TestSecondInterrupt checks that the second signal ends the process and its command at once, and that the event comes again.
func TestSecondInterrupt(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	p := s.start("consume", "n", "g", "--exec", "trap '' INT TERM; echo $$; sleep 600; sleep 600")
	pid := p.line()
	for _, sig := range []os.Signal{os.Interrupt, syscall.SIGTERM} { // two signals of one kind might become one
		if err := p.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	if _, code := p.rest(); code != exitFailed {
		t.Errorf("exit %d\n%s", code, &p.stderr)
	}
	await.Within(t, patience, "the command has ended", func() bool { return gone(pid) })
	if found := events(t, s.ok("consume", "n", "g", "--limit", "1")); len(found) != 1 {
		t.Errorf("%+v", found)
	}
}

// TestKilledWithCommand checks that a command ends if its consumer is killed.
func TestKilledWithCommand(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	p := s.start("consume", "n", "g", "--exec", "echo $$; while :; do sleep 0.05; done")
	pid := p.line()
	if err := p.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = p.Wait()
	await.Within(t, patience, "the command has ended", func() bool { return gone(pid) })
}
