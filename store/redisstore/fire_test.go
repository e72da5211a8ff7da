//go:build unix

package redisstore_test

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

const (
	workerURL, workerPrefix = "RHEO_TEST_WORKER_URL", "RHEO_TEST_WORKER_PREFIX"
	// fireFor names a variable with the length of TestFencingUnderFire, for example 1m. The default is a few seconds.
	fireFor = "RHEO_TEST_FIRE"
)

// TestWorkerProcess runs in the processes that TestFencingUnderFire starts. It prints each delivery, and how it was settled.
func TestWorkerProcess(t *testing.T) {
	url := os.Getenv(workerURL)
	if url == "" {
		return
	}
	s := openSubject(t, newClient(t, url), redisstore.Options{Prefix: os.Getenv(workerPrefix)})
	out := bufio.NewWriter(os.Stdout)
	request := fetchRequest("g", 10)
	request.LeaseDuration = 200 * time.Millisecond
	for {
		deliveries, report, err := s.Fetch(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		request.Alone = report.SuspectDue || request.Alone && len(deliveries) > 0 // after a report, fetch all suspects one by one
		for _, d := range deliveries {
			fmt.Fprintln(out, "delivered", d.ID, d.Attempt)
		}
		work := 5 * time.Millisecond
		if len(deliveries) > 0 && rand.IntN(20) == 0 {
			work = 500 * time.Millisecond
		}
		<-time.After(work)
		if len(deliveries) > 0 {
			s.settleRandomly(t, out, deliveries)
		}
		if err := out.Flush(); err != nil {
			t.Fatal(err)
		}
		if s.do(t, "exists", s.prefix+":over") == int64(0) { // more events will follow
			continue
		}
		if info, err := s.orders.Group("g").Info(t.Context()); err == nil && info.Lag == 0 {
			return
		}
	}
}

func (s *subject) settleRandomly(t *testing.T, out *bufio.Writer, deliveries []*rheo.Delivery) {
	t.Helper()
	r := settleRequest(acknowledge, deliveries...)
	for i := range r.Settlements {
		switch rand.IntN(20) {
		case 0:
			r.Settlements[i].Outcome = store.Retry
		case 1:
			r.Settlements[i].Outcome = store.Reject
		}
	}
	results, err := s.Settle(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	for i, err := range results {
		word := string(r.Settlements[i].Outcome)
		if errors.Is(err, rheo.ErrStaleLease) {
			word = "stale"
		} else if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(out, word, deliveries[i].ID, deliveries[i].Attempt)
	}
}

// worker is a process that runs TestWorkerProcess, and what it has printed.
type worker struct {
	cmd   *exec.Cmd
	done  chan struct{}
	lines []string
}

func startWorker(t *testing.T, url, prefix string) *worker {
	t.Helper()
	w := &worker{cmd: exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestWorkerProcess$"), done: make(chan struct{})}
	w.cmd.Env = append(os.Environ(), workerURL+"="+url, workerPrefix+"="+prefix)
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := w.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(w.done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			w.lines = append(w.lines, lines.Text())
		}
		_ = w.cmd.Wait() // the last line says whether it has passed
	}()
	return w
}

// Eight processes consume the same group with short leases, and some of their handlers are slow. The test stops and continues the
// processes at random. No process may settle an event that another one has got, and each event must end once.
func TestFencingUnderFire(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{})
	s.createStream(t, "orders", 3, "g")
	workers := make([]*worker, 8)
	for i := range workers {
		workers[i] = startWorker(t, server.URL(), s.prefix)
	}
	events := s.appendUnderFire(t, workers)
	s.do(t, "set", s.prefix+":over", "yes")
	for _, w := range workers {
		select {
		case <-w.done:
		case <-time.After(patience):
			t.Fatal("a worker has not ended")
		}
		if len(w.lines) == 0 || w.lines[len(w.lines)-1] != "PASS" {
			t.Errorf("a worker ended with %q", w.lines[max(0, len(w.lines)-3):])
		}
	}
	s.checkWorkers(t, workers, events)
}

// appendUnderFire appends events, and stops and continues workers meanwhile. It returns the number of events.
func (s *subject) appendUnderFire(t *testing.T, workers []*worker) int {
	t.Helper()
	length := 4 * time.Second
	if text := os.Getenv(fireFor); text != "" {
		var err error
		if length, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	events := 0
	for end := time.Now().Add(length); time.Now().Before(end); {
		s.appendEvents(t, newEvents(20)...)
		events += 20
		if rand.IntN(3) > 0 {
			<-time.After(20 * time.Millisecond)
			continue
		}
		process := workers[rand.IntN(len(workers))].cmd.Process
		if err := process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		<-time.After(rand.N(400 * time.Millisecond))
		if err := process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
	return events
}

// checkWorkers checks what the workers have printed about each event.
func (s *subject) checkWorkers(t *testing.T, workers []*worker, events int) {
	t.Helper()
	delivered, settled := make(map[string]int), make(map[string]int) // last attempt by event ID
	ends := make(map[string]string)
	counts := make(map[string]int)
	for _, w := range workers {
		for _, line := range w.lines {
			var word, id string
			var attempt int
			if n, err := fmt.Sscan(line, &word, &id, &attempt); err != nil || n != 3 {
				continue
			}
			counts[word]++
			switch word {
			case "delivered":
				delivered[id] = max(delivered[id], attempt)
			case string(store.Acknowledge), string(store.Reject):
				if before, twice := ends[id]; twice {
					t.Errorf("%s ended twice: %s, %s", id, before, word)
				}
				ends[id], settled[id] = word, attempt
			}
		}
	}
	for id, attempt := range settled {
		if delivered[id] > attempt {
			t.Errorf("%s was settled on attempt %d, although attempt %d was delivered", id, attempt, delivered[id])
		}
	}
	letters, err := rheo.Collect(s.orders.Group("g").DeadLetters(t.Context(), rheo.Filter{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, letter := range letters {
		if ends[letter.ID] == string(store.Acknowledge) {
			t.Errorf("%s was acknowledged, and is a dead letter", letter.ID)
		}
		ends[letter.ID] = "dead letter"
	}
	if len(ends) != events {
		t.Errorf("%d of %d events have ended", len(ends), events)
	}
	t.Logf("%d events: %s; %d dead letters", events, strings.TrimPrefix(fmt.Sprint(counts), "map"), len(letters))
}
