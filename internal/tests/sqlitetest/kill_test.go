package sqlitetest_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// runVictim appends and consumes until it is killed. It prints each result after the store has confirmed it.
func runVictim(ctx context.Context, p *process) error {
	errs := make([]error, 4)
	var all sync.WaitGroup
	for g := range errs {
		all.Go(func() {
			if g%2 == 0 {
				errs[g] = p.appendForever(ctx, g)
			} else {
				errs[g] = p.consumeForever(ctx)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func (p *process) appendForever(ctx context.Context, goroutine int) error {
	for n := 0; ; n++ {
		events := make([]rheo.Event, 1+n%7)
		for i := range events {
			events[i] = rheo.Event{ID: fmt.Sprintf("%s-%d-%d-%d", p.name, goroutine, n, i), Payload: []byte(`{"n":1}`)}
		}
		stored, err := p.stream.Append(ctx, events...)
		if err != nil {
			return err
		}
		lines := make([]string, len(stored))
		for i, e := range stored {
			lines[i] = fmt.Sprintf("appended %s %d %d", e.ID, e.Partition, e.Sequence)
		}
		if err := p.print(lines...); err != nil {
			return err
		}
	}
}

// consumeForever acknowledges two of three batches, and fails with the third.
func (p *process) consumeForever(ctx context.Context) error {
	request := p.newFetch(10, 30*time.Millisecond)
	for n := 0; ; n++ {
		deliveries, err := p.fetchOrSuspect(ctx, &request)
		if err != nil {
			return err
		}
		outcome, before, after := store.Acknowledge, "acking", "acked"
		if n%3 == 0 {
			outcome, before, after = store.Retry, "retrying", "retried"
		}
		var leased, settled []string
		for _, d := range deliveries {
			leased = append(leased, fmt.Sprintf("leased %s %d 0", d.ID, d.Attempt), fmt.Sprintf("%s %s 0 0", before, d.ID))
		}
		if err := p.print(leased...); err != nil {
			return err
		}
		results, err := p.settle(ctx, outcome, deliveries...)
		if err != nil {
			return err
		}
		for i, err := range results {
			if err == nil {
				settled = append(settled, fmt.Sprintf("%s %s 0 0", after, deliveries[i].ID))
			}
		}
		if err := p.print(settled...); err != nil {
			return err
		}
	}
}

// record has everything that the store has confirmed to victims.
type record struct {
	places   map[string][2]int64
	acked    map[string]bool
	retrying map[string]int64 // how many retries of an event were tried
	retried  map[string]int64 // how many were confirmed
	leased   int

	// These have only what came from earlier victims, because the lines of one victim may come in another order than the events.
	ackedBefore   map[string]bool
	retriedBefore map[string]int64
}

func newRecord() *record {
	return &record{
		places: make(map[string][2]int64), acked: make(map[string]bool), retrying: make(map[string]int64), retried: make(map[string]int64),
	}
}

// startVictim must be called between two victims.
func (r *record) startVictim() {
	r.ackedBefore, r.retriedBefore = maps.Clone(r.acked), maps.Clone(r.retried)
}

// add checks and records one line of a victim.
func (r *record) add(t *testing.T, line string) {
	t.Helper()
	var verb, id string
	var a, b int64
	if n, _ := fmt.Sscanf(line, "%s %s %d %d", &verb, &id, &a, &b); n != 4 {
		return // the victim was killed while it wrote the line
	}
	switch verb {
	case "appended":
		r.places[id] = [2]int64{a, b}
	case "leased":
		r.leased++
		if r.ackedBefore[id] {
			t.Errorf("%s was delivered again, with attempt %d, after it was acknowledged", id, a)
		}
		if a <= r.retriedBefore[id] || a > r.retrying[id]+1 {
			t.Errorf("%s was delivered with attempt %d, after %d confirmed retries out of %d", id, a, r.retriedBefore[id], r.retrying[id])
		}
	case "acked":
		r.acked[id] = true
	case "retrying":
		r.retrying[id]++
	case "retried":
		r.retried[id]++
	}
}

// TestKill kills a busy process many times. Each time it checks that everything confirmed is in the database.
func TestKill(t *testing.T) {
	t.Parallel()
	kills := 30
	if tier.Race || testing.Short() {
		kills = 10
	}
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			reader, path := newShared(t, s)
			r := newRecord()
			for n := range kills {
				r.runAndKill(t, s, path, fmt.Sprint("v", n))
				places := readLog(t, reader)
				for id, place := range r.places {
					if places[id] != place {
						t.Fatalf("after kill %d: %s was confirmed at %v and is at %v", n+1, id, place, places[id])
					}
				}
			}
			t.Logf("%d appended, %d leased, %d acknowledged", len(r.places), r.leased, len(r.acked))
			if len(r.places) == 0 || len(r.acked) == 0 {
				t.Error("the victims have not appended and acknowledged anything")
			}
			r.consumeRest(t, reader)
		})
	}
}

func (r *record) runAndKill(t *testing.T, s setting, path, name string) {
	t.Helper()
	cmd := newProcess(t, s, "victim", path, name)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r.startVictim()
	lines := bufio.NewScanner(out)
	for first := true; lines.Scan(); first = false {
		if first {
			time.AfterFunc(rand.N(150*time.Millisecond), func() { _ = cmd.Process.Kill() })
		}
		r.add(t, lines.Text())
	}
	_ = cmd.Wait() // it was killed
}

func (r *record) consumeRest(t *testing.T, reader *reader) {
	t.Helper()
	r.startVictim()
	request := reader.newFetch(store.MaxBatch, 30*time.Second)
	for lag := int64(1); lag > 0; {
		deliveries, err := reader.fetchOrSuspect(t.Context(), &request)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range deliveries {
			r.add(t, fmt.Sprintf("leased %s %d 0", d.ID, d.Attempt))
		}
		if err := reader.ack(t.Context(), deliveries...); err != nil {
			t.Fatal(err)
		}
		info, err := reader.group.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		lag = info.Lag
	}
}
