package chaostest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

const streamName = "orders"

// campaign runs the processes, and makes the steps of the plan happen.
type campaign struct {
	assignment
	plan    *plan
	site    site
	mu      sync.Mutex
	running []*exec.Cmd // by the number of the process; nil if it does not run
	// Between these times, in microseconds, the ordering of search has changed. The journals have them.
	reorderingAt, reorderedAt int64
	// confirmed has the positions that appends have returned, by event ID.
	confirmed map[string]place
	// stallLimit is how long the campaign may go without progress. Its total time depends on the machine.
	stallLimit time.Duration
}

// orphanFactor times the stall limit is when a process ends by itself, in case the test was killed.
const orphanFactor = 10

func newCampaign(t *testing.T, at site, events int, stallLimit time.Duration) *campaign {
	t.Helper()
	c := &campaign{site: at, confirmed: make(map[string]place), stallLimit: stallLimit, assignment: assignment{
		Store: at.kind, Place: at.place, Dir: t.TempDir(), Seed: chooseSeed(), Events: events, Processes: scale(3, *processesFlag),
		Delay: *delayFlag, Deadline: time.Now().Add(orphanFactor * stallLimit),
	}}
	if at.kind == fileStore {
		c.Processes = 1 // the store allows no more
	}
	t.Cleanup(func() { t.Logf("to repeat the plan, set RHEO_TEST_SEED=%d", c.Seed) })
	return c
}

// runPlan plays the campaign with poison events, and returns what is wrong in the end.
func (c *campaign) runPlan(t *testing.T) error {
	t.Helper()
	c.plan = c.makePlan()
	noError(t, c.createGroups(t.Context()))
	if err := c.runProcesses(t.Context(), c.plan.steps, func() int { return countHandled(c.Dir) }); err != nil {
		return err
	}
	return c.judge(t)
}

// withClient opens the store while no process is running.
func (c *campaign) withClient(t *testing.T, use func(*rheo.Client)) {
	t.Helper()
	s, closeStore, err := openStore(t.Context(), c.Store, c.Place)
	noError(t, err)
	defer func() { noError(t, closeStore()) }()
	noError(t, ensureSchema(t.Context(), s))
	use(rheo.New(s, nil))
}

// spreadSteps returns n steps at even intervals, whose kinds take turns.
func (c *campaign) spreadSteps(n int, pauseLasts time.Duration, kinds ...string) []step {
	random := rand.New(rand.NewPCG(c.Seed, 0))
	steps := make([]step, n)
	for i := range steps {
		steps[i] = step{after: c.Events * (i + 1) / (n + 2), kind: kinds[i%len(kinds)], process: random.IntN(c.Processes), lasts: pauseLasts}
	}
	return steps
}

// createGroups creates the stream and its groups, and the schema if the store has one.
func (c *campaign) createGroups(ctx context.Context) (err error) {
	s, closeStore, err := openStore(ctx, c.Store, c.Place)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	if err := ensureSchema(ctx, s); err != nil {
		return err
	}
	stream, err := rheo.New(s, nil).EnsureStream(ctx, streamName, &rheo.StreamConfig{Partitions: 4})
	for _, name := range c.plan.groups {
		if err == nil {
			_, err = stream.EnsureGroup(ctx, name, c.plan.configOf(name))
		}
	}
	return err
}

// runProcesses returns when the groups have finished all events. It takes each step once countDone has reached it.
func (c *campaign) runProcesses(ctx context.Context, steps []step, countDone func() int) error {
	if c.site.spread != nil {
		c.site.spread()
	}
	c.running = make([]*exec.Cmd, c.Processes)
	ctx, stop := context.WithDeadline(ctx, c.Deadline)
	defer stop()
	stalled := time.AfterFunc(c.stallLimit, stop)
	defer stalled.Stop()
	progress := 0
	ended := make(chan error, c.Processes)
	for number := range c.Processes {
		go func() { ended <- c.superviseProcess(ctx, number) }()
	}
	left := c.Processes
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var failure error
	for left > 0 {
		select {
		case err := <-ended:
			left--
			if err != nil {
				failure = errors.Join(failure, err)
				stop()
			}
		case <-tick.C:
			done := countDone()
			if progress < done && done <= c.Events { // countDone may include retries, which can go on forever
				progress = done
				stalled.Reset(c.stallLimit)
			}
			for ; len(steps) > 0 && steps[0].after <= done; steps = steps[1:] {
				c.takeStep(steps[0])
			}
			if c.site.losePrimary != nil && done > c.Events/2 {
				c.site.losePrimary()
				c.site.losePrimary = nil
			}
		}
	}
	if failure != nil {
		return fmt.Errorf("after about %d of %d events: %w\n%s", countDone(), c.Events, failure, c.readLogs())
	}
	if len(steps) > 0 && steps[len(steps)-1].after > countDone() {
		return fmt.Errorf("%d steps of the plan have not happened", len(steps))
	}
	return nil
}

// superviseProcess starts a process again each time it ends, as a platform does, until all events are finished.
func (c *campaign) superviseProcess(ctx context.Context, number int) error {
	log, err := os.Create(filepath.Join(c.Dir, fmt.Sprintf("%d.log", number)))
	if err != nil {
		return err
	}
	defer log.Close()
	for lives := 0; ctx.Err() == nil; lives++ {
		a := c.assignment
		a.Process, a.Lives = number, lives
		cmd, err := a.start(ctx, log)
		if err != nil {
			return err
		}
		c.setRunning(number, cmd)
		_ = cmd.Wait() // the exit code says more
		c.setRunning(number, nil)
		switch code := cmd.ProcessState.ExitCode(); code {
		case exitFinished:
			return nil
		case exitStopped, exitPoison, -1: // -1 is a signal
		default:
			return fmt.Errorf("process %d has ended with code %d", number, code)
		}
	}
	return errors.New("the campaign has stalled, or another process has failed")
}

func (c *campaign) setRunning(number int, cmd *exec.Cmd) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[number] = cmd
}

func (c *campaign) takeStep(s step) {
	if s.kind == outageStep {
		file := outageFile(c.Dir)
		if err := os.WriteFile(file, nil, 0o600); err == nil {
			time.AfterFunc(s.lasts, func() { _ = os.Remove(file) })
		}
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	cmd := c.running[s.process%c.Processes]
	switch {
	case cmd == nil: // it has just ended
	case s.kind == killStep:
		_ = cmd.Process.Kill()
	case s.kind == deployStep:
		_ = cmd.Process.Signal(syscall.SIGTERM)
	case s.kind == pauseStep:
		_ = cmd.Process.Signal(syscall.SIGSTOP)
		time.AfterFunc(s.lasts, func() { _ = cmd.Process.Signal(syscall.SIGCONT) })
	}
}

// readLogs returns the last lines of each process.
func (c *campaign) readLogs() string {
	const most = 20
	var text strings.Builder
	for number := range c.Processes {
		data, _ := os.ReadFile(filepath.Join(c.Dir, fmt.Sprintf("%d.log", number))) // without it, the error must do
		lines := strings.Split(strings.TrimSpace(string(data)), "\n")
		fmt.Fprintf(&text, "process %d:\n%s\n", number, strings.Join(lines[max(0, len(lines)-most):], "\n"))
	}
	return text.String()
}
