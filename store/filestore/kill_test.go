package filestore_test

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/filestore"
)

// TestKill kills a process under load, many times at random moments. In between it checks that everything that was confirmed is
// there, once and complete, and that no attempt is forgotten. kill_load_test.go has the load.
func TestKill(t *testing.T) {
	tier.Ordinary(t)
	tier.NoRerun(t)
	t.Parallel()
	stores, kills := 2, 110
	if !tier.IsLong() {
		stores, kills = 1, 15
	}
	for i := range stores {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			k := &killer{
				T: t, dir: t.TempDir(), random: rand.New(rand.NewPCG(tier.Seed(t), uint64(i))), model: newKillModel(),
			}
			k.createStore()
			for n := range kills {
				k.runAndKill(n)
				if n%4 == 3 {
					k.verify(false)
				}
			}
			k.verify(true)
			t.Logf("%d kills, %d of them by poison: %d events, %d leases and %d settlements confirmed",
				kills, k.suicides, len(k.model.log), k.model.leases, k.model.settled)
		})
	}
}

type killer struct {
	*testing.T
	dir      string
	random   *rand.Rand
	model    *killModel
	suicides int
}

func (k *killer) createStore() {
	k.Helper()
	s := filestore.New(k.dir, nil)
	defer s.Close()
	err := s.EnsureStream(k.Context(), "s", rheo.StreamConfig{Partitions: manyPartitions})
	for name, ordering := range map[string]rheo.Ordering{"a": rheo.OrderingNone, "o": rheo.OrderingPartition, "r": rheo.OrderingNone} {
		if err == nil {
			config := rheo.GroupConfig{MaxAttempts: killAttempts, Ordering: ordering}
			err = s.EnsureGroup(k.Context(), "s", name, config, make([]int64, manyPartitions))
		}
	}
	if err != nil {
		k.Fatal(err)
	}
}

// runAndKill runs the load for a moment.
func (k *killer) runAndKill(n int) {
	k.Helper()
	settings := []string{"DIR=" + k.dir, fmt.Sprintf("SEED=%d", k.random.Uint32())}
	for w, last := range k.model.writers {
		settings = append(settings, fmt.Sprintf("WRITER%d=%d %d", w, last.n, last.count))
	}
	if n%12 == 1 {
		settings = append(settings, fmt.Sprintf("POISON=poison-%d", n))
	}
	cmd := exec.CommandContext(k.Context(), os.Args[0])
	cmd.Env = childEnvironment("load", settings...)
	var errOut strings.Builder
	cmd.Stderr = &errOut
	in, _ := cmd.StdinPipe() // it ends with this process
	defer in.Close()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		k.Fatal(err)
	}
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- k.readReports(out, ready) }()
	k.waitForMoment(ready, ended)
	_ = cmd.Process.Kill()
	err := <-ended
	_ = cmd.Wait() // it was killed, so there is an error
	if code := cmd.ProcessState.ExitCode(); code >= 0 || errOut.Len() > 0 {
		k.Fatalf("round %d: the load ended by itself, with code %d: %s", n, code, errOut.String())
	}
	if err != nil {
		k.Fatalf("round %d: %v", n, err)
	}
}

// waitForMoment waits until it is time to kill the load. Usually that is some time after it is ready, and sometimes while it
// opens the store. It also returns when the load has ended.
func (k *killer) waitForMoment(ready <-chan struct{}, ended chan error) {
	const early, short, long = 40 * time.Millisecond, 5 * time.Millisecond, 145 * time.Millisecond
	moment := time.After(time.Duration(k.random.Int64N(int64(early))))
	if k.random.IntN(8) > 0 {
		select {
		case <-ready:
		case err := <-ended:
			ended <- err
			return
		}
		moment = time.After(short + time.Duration(k.random.Int64N(int64(long))))
	}
	select {
	case <-moment:
	case err := <-ended:
		k.suicides++
		ended <- err
	}
}

// readReports reads all complete reports until the load ends.
func (k *killer) readReports(out io.Reader, ready chan<- struct{}) error {
	var wrong error
	for r := bufio.NewReader(out); ; {
		line, err := r.ReadString('\n')
		if err != nil {
			return wrong
		}
		if line == "ready\n" {
			close(ready)
		}
		if err := k.model.addReport(strings.TrimSpace(line)); err != nil && wrong == nil {
			wrong = err
		}
	}
}

func (k *killer) verify(last bool) {
	k.Helper()
	s := filestore.New(k.dir, nil)
	defer s.Close()
	k.model.verify(k.T, s)
	verifyOld(k.T, s)
	if last {
		for _, name := range []string{"a", "o", "r"} {
			k.model.drain(k.T, s, name)
		}
	}
}
