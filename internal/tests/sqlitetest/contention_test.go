package sqlitetest_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

const (
	contenders = 8  // goroutines of each process
	rounds     = 30 // of each goroutine
)

// runContender appends, reads, fetches and settles on several goroutines, and fails with the first error. It prints the IDs of
// the events that it has acknowledged.
func runContender(ctx context.Context, p *process) error {
	errs := make([]error, contenders)
	var all sync.WaitGroup
	for g := range contenders {
		all.Go(func() { errs[g] = p.contend(ctx, g) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (p *process) contend(ctx context.Context, goroutine int) error {
	var slowest time.Duration
	for n := range rounds {
		start := time.Now()
		var events []rheo.Event
		for i := range 1 + n%3 {
			events = append(events, rheo.Event{ID: fmt.Sprintf("%s-%d-%d-%d", p.name, goroutine, n, i), Payload: []byte(`{"n":1}`)})
		}
		if _, err := p.stream.Append(ctx, events...); err != nil {
			return err
		}
		deliveries, err := p.fetch(ctx, 5)
		if err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		if err := p.ack(ctx, deliveries...); err != nil {
			return fmt.Errorf("acknowledge: %w", err)
		}
		for _, d := range deliveries {
			if err := p.print("acked " + d.ID); err != nil {
				return err
			}
		}
		if _, err := p.group.Info(ctx); err != nil {
			return err
		}
		if _, err := p.store.Read(ctx, store.ReadRequest{Stream: p.stream.Name(), Partition: n % 2, Limit: 20}); err != nil {
			return fmt.Errorf("read: %w", err)
		}
		slowest = max(slowest, time.Since(start))
	}
	return p.print(fmt.Sprintf("slowest %v", slowest.Round(time.Millisecond)))
}

// TestTwoProcesses runs two processes with eight goroutines each on one file. None of them may get an error because the database
// is locked.
func TestTwoProcesses(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, s := range append(settings(), withoutTimeout) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r, path := newShared(t, s)
			var outputs [2]bytes.Buffer
			var all sync.WaitGroup
			for i := range outputs {
				cmd := newProcess(t, s, "contender", path, fmt.Sprint("p", i))
				cmd.Stdout = &outputs[i]
				all.Go(func() {
					if err := cmd.Run(); err != nil {
						t.Errorf("process %d: %v", i, err)
					}
				})
			}
			all.Wait()
			checkContention(t, r, outputs[0].String()+outputs[1].String())
		})
	}
}

// Without a timeout, a new connection fails if one of its pragmas finds the file locked. The store must try again.
func TestConnectWhileLocked(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := moderncDel
	s.timeout = 0
	r, path := newShared(t, s)
	var outputs [2]bytes.Buffer
	var all sync.WaitGroup
	for i := range outputs {
		db := s.open(t, path)
		db.SetMaxIdleConns(2) // so that it connects often, which is safe within one process
		all.Go(func() {
			p := &process{reader: newReader(sqlitestore.New(db, nil)), name: fmt.Sprint("p", i), out: bufio.NewWriter(&outputs[i])}
			if err := errors.Join(runContender(t.Context(), p), p.store.Close()); err != nil {
				t.Errorf("store %d: %v", i, err)
			}
		})
	}
	all.Wait()
	checkContention(t, r, outputs[0].String()+outputs[1].String())
}

func checkContention(t *testing.T, r *reader, output string) {
	t.Helper()
	delivered := make(map[string]int)
	for line := range strings.Lines(output) {
		if id, ok := strings.CutPrefix(strings.TrimSpace(line), "acked "); ok {
			delivered[id]++
		} else {
			t.Log(strings.TrimSpace(line))
		}
	}
	rest, err := r.fetch(t.Context(), store.MaxBatch)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range rest {
		delivered[d.ID]++
	}
	want := 0
	for n := range rounds {
		want += 2 * contenders * (1 + n%3)
	}
	if len(delivered) != want {
		t.Errorf("%d events were acknowledged or left over, want %d", len(delivered), want)
	}
	for id, n := range delivered {
		if n > 1 {
			t.Errorf("%s was delivered %d times", id, n)
		}
	}
	if places := readLog(t, r); len(places) != want {
		t.Errorf("the log has %d events, want %d", len(places), want)
	}
}

// readLog reads all events and returns the partition and the sequence of each ID. It fails the test if a sequence is missing or
// an ID comes twice.
func readLog(t *testing.T, r *reader) map[string][2]int64 {
	t.Helper()
	info, err := r.stream.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	places := make(map[string][2]int64)
	for p := range info.Config.Partitions {
		next := int64(1)
		for {
			request := store.ReadRequest{Stream: r.stream.Name(), Partition: p, After: next - 1, Limit: store.MaxBatch}
			events, err := r.store.Read(t.Context(), request)
			if err != nil {
				t.Fatal(err)
			}
			if len(events) == 0 {
				break
			}
			for _, e := range events {
				if e.Sequence != next {
					t.Fatalf("partition %d has sequence %d in place of %d", p, e.Sequence, next)
				}
				if _, twice := places[e.ID]; twice {
					t.Fatalf("%s is in the log twice", e.ID)
				}
				places[e.ID] = [2]int64{int64(p), e.Sequence}
				next++
			}
		}
		if info.Last[p] != next-1 {
			t.Fatalf("partition %d ends at %d, but its last sequence is %d", p, next-1, info.Last[p])
		}
	}
	return places
}
