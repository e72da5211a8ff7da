package pgstore_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

const workerURL = "RHEO_TEST_WORKER_URL"

// TestWorkerProcess runs in the processes that the test below starts. It prints the ID of each event that it has acknowledged.
func TestWorkerProcess(t *testing.T) {
	url := os.Getenv(workerURL)
	if url == "" {
		return
	}
	d := openDatabase(t, url, pgstore.Options{}, nil)
	for {
		deliveries, err := d.fetchOrSuspect(t.Context(), "g", 10, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		r := store.SettleRequest{Stream: "orders", Group: "g"}
		for _, delivery := range deliveries {
			r.Settlements = append(r.Settlements, store.Settlement{Lease: delivery.Lease, Outcome: store.Acknowledge})
		}
		results, err := d.store.Settle(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		for i, err := range results {
			if errors.Is(err, rheo.ErrStaleLease) { // this process was slow, and the other one has got the event
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if _, err := fmt.Fprintln(os.Stdout, "acknowledged", deliveries[i].ID); err != nil {
				t.Fatal(err)
			}
		}
		if lag, err := d.lag(t.Context(), "orders", "g"); err != nil || lag == 0 {
			return
		}
	}
}

// worker is a process that consumes events.
type worker struct {
	cmd     *exec.Cmd
	halfway chan struct{} // closed after 500 events
	done    chan struct{}
	acked   []string // read it when done is closed
}

func startWorker(t *testing.T, url string) *worker {
	t.Helper()
	w := &worker{
		cmd:     exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestWorkerProcess$"),
		halfway: make(chan struct{}), done: make(chan struct{}),
	}
	w.cmd.Env = append(os.Environ(), workerURL+"="+url)
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := w.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(w.done)
		reachHalfway := sync.OnceFunc(func() { close(w.halfway) })
		defer reachHalfway()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if id, ok := strings.CutPrefix(lines.Text(), "acknowledged "); ok {
				if w.acked = append(w.acked, id); len(w.acked) == 500 {
					reachHalfway()
				}
			}
		}
		_ = w.cmd.Wait() // the test may have killed it
	}()
	return w
}

// Two processes share a group. One is killed, and the other one finishes the work.
func TestTwoProcessesShareAGroup(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 4, "g")
	const events = 6000
	for range events / 1000 {
		if _, err := orders.Append(t.Context(), numberedEvents(1000)...); err != nil {
			t.Fatal(err)
		}
	}
	killed, survivor := startWorker(t, d.url), startWorker(t, d.url)
	<-killed.halfway
	<-survivor.halfway
	if err := killed.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-killed.done
	<-survivor.done
	seen := make(map[string]int)
	for _, id := range append(killed.acked, survivor.acked...) {
		seen[id]++
		if seen[id] > 1 {
			t.Errorf("%s was acknowledged twice", id)
		}
	}
	lag, err := d.lag(t.Context(), "orders", "g")
	if err != nil || lag != 0 {
		t.Errorf("lag %d, %v", lag, err)
	}
	t.Logf("the killed process acknowledged %d events, the other one %d", len(killed.acked), len(survivor.acked))
}
