package filestore_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
)

func init() { children["lease"] = leaseUntilKilled }

// leaseUntilKilled leases all events for a year.
func leaseUntilKilled() error {
	s := filestore.New(childSetting("DIR"), nil)
	r := newFetch(store.MaxBatch)
	r.LeaseDuration = store.MaxDelay
	deliveries, _, err := s.Fetch(context.Background(), r)
	if err != nil {
		return err
	}
	fmt.Println(len(deliveries))
	_, err = os.Stdin.Read(make([]byte, 1)) // it ends with the test process
	return err
}

// killWithLeases closes the store, kills a process that has leased n events, and opens the store again.
func (s *testStore) killWithLeases(n int) *testStore {
	s.Helper()
	s.must(s.Close())
	cmd := exec.CommandContext(s.Context(), os.Args[0])
	cmd.Env = childEnvironment("lease", "DIR="+s.Dir())
	in, _ := cmd.StdinPipe()
	defer in.Close()
	out, _ := cmd.StdoutPipe()
	s.must(cmd.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); line != fmt.Sprintln(n) {
		s.Errorf("the other process says %q, want %d events: %v", line, n, err)
	}
	s.must(cmd.Process.Kill())
	_ = cmd.Wait() // it was killed
	return openStore(s.T, s.Dir(), s.clock)
}

// If a process is killed, the next one gets its events at once. The kill costs no attempt, and no event becomes a dead letter. If the
// next process is killed, too, the events come one by one.
func TestKilledWithLeases(t *testing.T) {
	tier.Ordinary(t)
	tier.NoRerun(t)
	t.Parallel()
	const events, twice = 1000, 50
	s := newStore(t, 1, rheo.GroupConfig{MaxAttempts: 1})
	s.fill(0, events)
	s = s.killWithLeases(events)
	d := s.fetch(store.MaxBatch)
	s.expectFirstAttempts(events, d)
	s.must(s.ack(d[twice:]...))
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Release}, d[:twice]...))

	s = s.killWithLeases(twice)
	d, report, err := s.Fetch(t.Context(), newFetch(store.MaxBatch))
	s.must(err)
	if len(d) > 0 || !report.SuspectDue || len(report.Dead) > 0 {
		t.Fatalf("after the second kill, %d events came, and the report is %+v", len(d), report)
	}
	for i := range twice {
		s.must(s.ack(s.takesAlone(fmt.Sprintf("%d/1", i+1))...))
	}
	s.frontier(events, 0)
}

// If a process ends while it handles a suspect beside other events, the suspect gets one strike, and not four. Otherwise the first event
// would be a dead letter in the end.
func TestKilledWithCompany(t *testing.T) {
	tier.Ordinary(t)
	tier.NoRerun(t)
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 1)
	for range 2 {
		s.takes(1, "1/1")
		s = s.crash()
	}
	s.takes(1)
	for range 3 {
		d := s.takesAlone("1/1")
		d[0].Lease.Alone = false
		s.must(s.renew(time.Minute, d...))
		s = s.crash()
	}
	s.must(s.ack(s.takesAlone("1/1")...))
	s.frontier(1, 0)
}

func (s *testStore) expectFirstAttempts(n int, deliveries []*rheo.Delivery) {
	s.Helper()
	if len(deliveries) != n {
		s.Fatalf("%d events came, want %d", len(deliveries), n)
	}
	for _, d := range deliveries {
		if d.Attempt != 1 {
			s.Fatalf("event %d came with attempt %d", d.Sequence, d.Attempt)
		}
	}
}
