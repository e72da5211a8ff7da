//go:build unix

package txtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// fireFor names a variable with the length of TestCountUnderFire, for example 2m. The default is a few seconds.
const fireFor = "RHEO_TEST_FIRE"

// TestCountUnderFire has consumers that count events in a table. It kills and stops the consumers and kills the database at random.
// In the end, each event must have been counted once.
func TestCountUnderFire(t *testing.T) {
	t.Parallel()
	length := 4 * time.Second
	if text := os.Getenv(fireFor); text != "" {
		var err error
		length, err = time.ParseDuration(text)
		must(t, err)
	}
	cluster, mysql := testservers.OwnPostgres(t), testservers.OwnMySQL(t)
	var campaigns []*campaign
	for _, kind := range counterKinds {
		url := filepath.Join(t.TempDir(), "rheo.db")
		switch kind.database {
		case "postgres":
			url = cluster.Database(t)
		case "mysql":
			url = mysql.DSN(mysql.CreateDatabase(t))
		}
		c, err := kind.open(t.Context(), url)
		must(t, err)
		campaigns = append(campaigns, newCampaign(t, kind.name, url, c))
	}
	ctx, end := context.WithTimeout(t.Context(), length)
	defer end()
	var all sync.WaitGroup
	for _, c := range campaigns {
		all.Go(func() { c.appendUntil(ctx, t) })
		all.Go(func() { c.disturbUntil(ctx, t) })
	}
	for pause := time.Second + rand.N(2*time.Second); wait(ctx, pause); pause = 2*time.Second + rand.N(8*time.Second) {
		cluster.Kill(t)
		mysql.Kill(t)
		wait(ctx, rand.N(time.Second))
		cluster.Restart(t)
		mysql.Restart(t)
	}
	all.Wait()
	for _, c := range campaigns {
		c.check(t)
	}
}

// wait returns false if ctx has ended.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// campaign has some processes that count the same events.
type campaign struct {
	*counter
	name    string
	url     string
	group   *rheo.Group
	workers [3]*worker
	logs    bytes.Buffer // of workers that have ended

	events, kills, stops int
}

func newCampaign(t *testing.T, name, url string, counter *counter) *campaign {
	t.Helper()
	c := &campaign{counter: counter, name: name, url: url, group: counter.orders.Group(groupName)}
	t.Cleanup(func() {
		if err := c.close(); err != nil {
			t.Error(err)
		}
	})
	must(t, c.createTables(t.Context()))
	for i := range c.workers {
		var err error
		c.workers[i], err = startWorker(name, url)
		must(t, err)
	}
	t.Cleanup(func() {
		c.killWorkers()
		if t.Failed() {
			t.Logf("the workers of %s have logged:\n%s", c.name, c.logs.String())
		}
	})
	return c
}

func (c *campaign) killWorkers() {
	for _, w := range c.workers {
		if w != nil {
			c.logs.Write(w.kill())
		}
	}
	c.workers = [3]*worker{}
}

// worker is a process that counts events.
type worker struct {
	cmd   *exec.Cmd
	input io.Closer // if this process ends, the worker ends, too
	logs  bytes.Buffer
}

func startWorker(kind, url string) (*worker, error) {
	w := &worker{cmd: exec.Command(os.Args[0])}
	w.cmd.Env = append(os.Environ(), workerVariable+"="+kind, urlVariable+"="+url)
	w.cmd.Stderr = &w.logs
	input, err := w.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	w.input = input
	return w, w.cmd.Start()
}

func (w *worker) kill() (logs []byte) {
	_ = w.cmd.Process.Kill()
	_ = w.cmd.Wait() // it says that the process was killed
	return w.logs.Bytes()
}

// appendUntil appends events until ctx ends, but not many more than the workers can count.
func (c *campaign) appendUntil(ctx context.Context, t *testing.T) {
	t.Helper()
	const batch, maxUnfinished = 20, 200
	for ctx.Err() == nil {
		if info, err := c.group.Info(ctx); err != nil || info.Unfinished > maxUnfinished {
			wait(ctx, 10*time.Millisecond)
			continue
		}
		events := make([]rheo.Event, batch)
		for i := range events {
			events[i] = rheo.Event{ID: fmt.Sprint("e", c.events+i), Key: fmt.Sprint(i), Payload: rheo.JSON(i)}
		}
		for { // an event that was stored before is ignored
			if _, err := c.orders.Append(t.Context(), events...); err == nil {
				break
			}
			if !wait(t.Context(), 10*time.Millisecond) {
				return
			}
		}
		c.events += batch
	}
}

// disturbUntil kills and stops workers until ctx ends.
func (c *campaign) disturbUntil(ctx context.Context, t *testing.T) {
	t.Helper()
	for wait(ctx, 300*time.Millisecond+rand.N(time.Second)) {
		i := rand.IntN(len(c.workers))
		if rand.IntN(3) == 0 {
			c.stops++
			_ = c.workers[i].cmd.Process.Signal(syscall.SIGSTOP) // it fails only if the worker has ended, which check finds
			wait(ctx, rand.N(5*time.Second))                     // sometimes longer than a lease lasts
			_ = c.workers[i].cmd.Process.Signal(syscall.SIGCONT)
			continue
		}
		c.kills++
		c.logs.Write(c.workers[i].kill())
		var err error
		if c.workers[i], err = startWorker(c.name, c.url); err != nil {
			t.Error(err)
			return
		}
	}
}

// check waits until the workers have counted all events. An event may have become a dead letter because several of its workers
// were killed. Then it is delivered again.
func (c *campaign) check(t *testing.T) {
	t.Helper()
	dead := 0
	waitUntil(t, c.name+" has counted all events", func() bool {
		letters, err := rheo.Collect(c.group.DeadLetters(t.Context(), rheo.Filter{}))
		if err == nil {
			_, err = c.group.Redrive(t.Context(), letters...)
			dead += len(letters)
		}
		var info rheo.GroupInfo
		if err == nil {
			info, err = c.group.Info(t.Context())
		}
		if errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous) {
			return false // the database may have ended a connection on which nothing had happened for some seconds
		}
		must(t, err)
		return info.Unfinished == 0 && info.DeadLetters == 0
	})
	c.killWorkers()
	var counted int
	must(t, c.db.QueryRowContext(t.Context(), "SELECT sum(events) FROM counters").Scan(&counted))
	info, err := c.counted.Info(t.Context())
	must(t, err)
	if counted != c.events || info.Events != int64(c.events) {
		t.Errorf("%s: %d events, %d counted, %d published", c.name, c.events, counted, info.Events)
	}
	t.Logf("%s: %d events, %d workers killed, %d stopped; %d dead letters delivered again; %d times lost leases",
		c.name, c.events, c.kills, c.stops, dead, bytes.Count(c.logs.Bytes(), []byte("leases lost")))
}
