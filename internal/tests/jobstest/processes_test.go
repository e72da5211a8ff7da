package jobstest_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// The tests in this file start their own binary as a worker process, with these environment variables.
const (
	roleVariable = "JOBS_TEST_ROLE"
	urlVariable  = "JOBS_TEST_URL"
)

// runProcess prints the ID of each job that it is working on, and shuts down gracefully when its input is closed.
func runProcess(role, url string) error {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	if role == "random" {
		return runRandomWorker(ctx, url)
	}
	a, err := openSQL(ctx, url, "", nil)
	if err != nil {
		return err
	}
	defer a.close()
	export := func(ctx context.Context, d *rheo.Delivery, args string) error {
		if role == "commits" {
			if err := a.completeInTx(ctx, d, args); err != nil {
				return err
			}
		}
		fmt.Println(d.ID)
		if role == "new version" {
			jobs.SetResult(ctx, role)
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}
	policy := rheo.Policy{MaxAttempts: 1} // so that a job fails if an interruption counts as an attempt
	handlers := []rheo.TypeHandler{a.handle(Export, export, policy)}
	options := &rheo.ConsumerOptions{StopTimeout: time.Millisecond}
	switch role {
	case "new version":
		handlers = append(handlers, a.handle(Import, export, policy))
	case "crashes":
		options.LeaseDuration = time.Second
	}
	return a.Run(ctx, rheo.Route(handlers...), options)
}

type process struct {
	started    chan string // its output, which is usually the IDs of the jobs that it has started
	kill, stop func()
}

func (b *testbed) startProcess(role string) *process {
	b.t.Helper()
	return b.startProcessOn(role, b.url)
}

func (b *testbed) startProcessOn(role, url string) *process {
	b.t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), roleVariable+"="+role, urlVariable+"="+url)
	cmd.Stderr = b.t.Output()
	input, err := cmd.StdinPipe()
	must(b.t, err)
	output, err := cmd.StdoutPipe()
	must(b.t, err)
	must(b.t, cmd.Start())
	p := &process{started: make(chan string, 100_000)}
	var reader sync.WaitGroup
	reader.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			p.started <- lines.Text()
		}
	})
	wait := sync.OnceValue(func() error {
		reader.Wait()
		return cmd.Wait()
	})
	p.kill = func() {
		_ = cmd.Process.Kill()
		_ = wait()
	}
	p.stop = func() {
		must(b.t, input.Close())
		must(b.t, wait())
	}
	b.t.Cleanup(p.kill)
	return p
}

func TestCancelFromAnotherProcess(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		p := b.startProcess("old version")
		id := b.insertNew("alice")
		expect(t, receive(t, p.started), id)
		b.cancel(id)
		b.awaitJob(id, "cancelled/1")
		b.awaitGroup("0 unfinished, 0 dead")
	})
}

func TestDeploy(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		old := b.startProcess("old version")
		long := b.insertNew("alice")
		expect(t, receive(t, old.started), long)

		b.startProcess("new version")
		waitFor(t, "2", func() string {
			info, err := b.group.Info(t.Context())
			must(t, err)
			return fmt.Sprint(len(info.Processes))
		})
		for i := range 5 { // the old process doesn't know this type
			id, _, err := b.Insert(t.Context(), Import.New(fmt.Sprint(i), ""), 0)
			must(t, err)
			b.awaitJob(id, "succeeded/1")
		}
		b.expectKeyTaken("alice", long)

		old.stop()
		job := b.awaitJob(long, "succeeded/1")
		expect(t, job.Result, "new version")
		expect(t, job.Error, "")
		b.awaitGroup("0 unfinished, 0 dead")
	})
}

func TestCrash(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ids := []string{b.insertNew("alice"), b.insertNew("bob")}
		p := b.startProcess("crashes")
		b.awaitJob(ids[0], "running/1")
		b.awaitJob(ids[1], "running/1")
		p.kill()
		b.expectKeyTaken("alice", ids[0])
		b.cancel(ids[1])

		p = b.startProcess("new version")
		b.awaitJob(ids[0], "succeeded/1")
		b.awaitJob(ids[1], "cancelled/1")
		b.awaitGroup("0 unfinished, 0 dead")
		p.stop()
		expect(t, len(p.started), 1)
	})
}

func TestCrashAfterTheTransaction(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		id := b.insertNew("alice")
		p := b.startProcess("commits")
		receive(t, p.started)
		p.kill()
		expect(t, b.describe(id), "succeeded/1")
		b.awaitGroup("0 unfinished, 0 dead")
	})
}

func TestJobThatKeepsCrashing(t *testing.T) {
	tier.Ordinary(t)
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		id := b.insertNew("alice")
		p := b.startProcess("crashes")
		waitFor(t, "failed/1", func() string {
			if len(p.started) > 0 {
				p.kill()
				p = b.startProcess("crashes")
			}
			return b.describe(id)
		})
		p.kill()
		expectText(t, b.get(id).Error, "its process ended")
		b.awaitGroup("0 unfinished, 1 dead")

		b.redrive()
		b.startProcess("new version")
		b.awaitJob(id, "succeeded/1")
	})
}
