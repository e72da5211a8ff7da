package memstore_test

import (
	"bytes"
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// These tests start a second call in the middle of a first. They aren't parallel, because they assume that any
// goroutine that is waiting for a lock is their own.

// A trim decides what to remove and then removes it. A call that makes old events necessary must not be confirmed in
// between.
func TestChangesWaitForTrim(t *testing.T) {
	for name, change := range map[string]func(context.Context, *rheo.Client) error{
		"seek": func(ctx context.Context, c *rheo.Client) error {
			return c.Stream("orders").Group("billing").Seek(ctx, rheo.Beginning)
		},
		"replay": func(ctx context.Context, c *rheo.Client) error {
			return errorOf(c.Stream("orders").Group("billing").Replay(ctx, rheo.Filter{IDs: []string{"old"}}))
		},
		"new group": func(ctx context.Context, c *rheo.Client) error {
			return errorOf(c.Stream("orders").EnsureGroup(ctx, "search", nil))
		},
		"longer retention": func(ctx context.Context, c *rheo.Client) error {
			return errorOf(c.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxEvents: 100}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			clock := new(interrupter)
			s := memstore.New(&memstore.Options{Clock: clock})
			client := rheo.New(s, nil)
			failOn(t, s.EnsureStream(ctx, "orders", rheo.StreamConfig{Partitions: 1, MaxEvents: 1}))
			failOn(t, errorOf(client.Stream("orders").Append(ctx, rheo.Event{ID: "old"}, rheo.Event{ID: "new"})))
			failOn(t, s.EnsureGroup(ctx, "orders", "billing", rheo.GroupConfig{}, []int64{2}))

			clock.startAt(1, func() error { return change(ctx, client) }) // the trim reads the clock while it decides
			request := store.TrimRequest{Stream: "orders", Through: []int64{1}, Limit: 10, Retention: store.Retention{MaxEvents: 1}}
			failOn(t, errorOf(s.Trim(ctx, request)))
			if !clock.hasWaited {
				t.Fatal("the change did not wait for the trim")
			}
			failOn(t, <-clock.result)
		})
	}
}

func TestFetchUndoesNoSeek(t *testing.T) {
	ctx := t.Context()
	for step := int64(1); ; step++ {
		clock := new(interrupter)
		s := memstore.New(&memstore.Options{Clock: clock})
		stream, err := rheo.New(s, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 1})
		failOn(t, err)
		failOn(t, errorOf(stream.Append(ctx, rheo.Event{ID: "old"}, rheo.Event{ID: "new"})))
		failOn(t, s.EnsureGroup(ctx, "orders", "billing", rheo.GroupConfig{}, []int64{1}))
		request := store.FetchRequest{Stream: "orders", Group: "billing", Consumer: "test", Max: 10, LeaseDuration: time.Hour}

		clock.startAt(step, func() error { return stream.Group("billing").Seek(ctx, rheo.Beginning) })
		early, _, err := s.Fetch(ctx, request)
		failOn(t, err)
		if clock.result == nil { // the fetch has fewer steps
			return
		}
		failOn(t, <-clock.result)
		late, _, err := s.Fetch(ctx, request)
		failOn(t, err)
		if len(early) != 2 && len(late) != 2 {
			t.Errorf("step %d: the fetches have %d and %d events, but one of them must have both", step, len(early), len(late))
		}
	}
}

func TestAppendingAScheduledEventKeepsItsReplacement(t *testing.T) {
	ctx := t.Context()
	for step := int64(1); ; step++ {
		stream, err := rheo.New(memstore.New(nil), nil).EnsureStream(ctx, "orders", nil)
		failOn(t, err)
		scheduleAfter := func(delay time.Duration) error {
			return errorOf(stream.Schedule(ctx, rheo.ScheduledEvent{Name: "reminder", At: time.Now().Add(delay)}))
		}
		failOn(t, scheduleAfter(-time.Hour))

		checks := new(interrupter)
		checks.startAt(step, func() error { return scheduleAfter(time.Hour) })
		failOn(t, errorOf(stream.AppendDue(interruptedContext{ctx, checks})))
		if checks.result == nil { // the append has fewer steps
			return
		}
		failOn(t, <-checks.result)
		wasScheduled, err := stream.Cancel(ctx, "", "reminder")
		if err != nil || !wasScheduled {
			t.Errorf("step %d: the replacement is lost: %v", step, err)
		}
	}
}

// interrupter is a clock that counts each reading as a step of the first call. At one step, it suspends that call until
// a second call has returned or is waiting for a lock.
type interrupter struct {
	stepsLeft atomic.Int64
	second    func() error
	result    chan error // nil until the second call starts
	hasWaited bool
}

func (i *interrupter) startAt(step int64, second func() error) {
	i.second = second
	i.stepsLeft.Store(step)
}

func (i *interrupter) countStep() {
	if i.stepsLeft.Add(-1) != 0 {
		return
	}
	i.result = make(chan error, 1)
	go func() { i.result <- i.second() }()
	for len(i.result) == 0 && !i.hasWaited {
		runtime.Gosched()
		i.hasWaited = isWaitingForLock()
	}
}

func (i *interrupter) Now() time.Time {
	i.countStep()
	return time.Now()
}

// interruptedContext counts each check for cancellation as a step, for code that doesn't read the clock.
type interruptedContext struct {
	context.Context //nolint:containedctx // it is a context
	*interrupter
}

func (c interruptedContext) Err() error {
	c.countStep()
	return c.Context.Err()
}

// isWaitingForLock reads the goroutines' states, because synctest.Wait doesn't count a wait for a mutex as blocked.
func isWaitingForLock() bool {
	stacks := make([]byte, 1<<20)
	n := runtime.Stack(stacks, true)
	return bytes.Contains(stacks[:n], []byte("[sync.RWMutex.")) || bytes.Contains(stacks[:n], []byte("[sync.Mutex."))
}

func errorOf[T any](_ T, err error) error { return err }

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
