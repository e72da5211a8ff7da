package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/faultstore"
)

// tailing reads a stream on another goroutine.
type tailing struct {
	events chan rheo.Event
	ended  chan error // receives the last element
}

func (b *testbed) tail(ctx context.Context, filter rheo.Filter, at *rheo.Position) *tailing {
	t := &tailing{events: make(chan rheo.Event, 1000), ended: make(chan error, 1)}
	go func() {
		var last error
		for event, err := range b.group.Stream().Tail(ctx, filter, at) {
			if last = err; err == nil {
				t.events <- event
			}
		}
		t.ended <- last
	}()
	return t
}

// received returns the IDs of the events that have come since the last call.
func (t *tailing) received() (ids []string) {
	synctest.Wait()
	for range len(t.events) {
		ids = append(ids, (<-t.events).ID)
	}
	return ids
}

// Tail returns events as they arrive. A saved position continues after the last event.
func TestTail(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
		ctx, cancel := context.WithCancel(b.t.Context())
		b.appendTo(0, "a1", "a2")
		at := rheo.Beginning
		tail, fromEnd := b.tail(ctx, rheo.Filter{}, &at), b.tail(ctx, rheo.Filter{}, nil)
		expectEqual(b.t, "from the beginning", tail.received(), []string{"a1", "a2"})
		expectEqual(b.t, "from the end", fromEnd.received(), nil)
		b.appendTo(1, "b1")
		expectEqual(b.t, "at once", tail.received(), []string{"b1"})
		expectEqual(b.t, "at once", fromEnd.received(), []string{"b1"})
		cancel()
		for _, tail := range []*tailing{tail, fromEnd} {
			if err := <-tail.ended; !errors.Is(err, context.Canceled) {
				b.t.Errorf("ended with %v", err)
			}
		}
		if at != "2.1" {
			b.t.Errorf("position %q", at)
		}
		b.appendTo(0, "a3")
		b.appendTo(1, "b2")
		var ids []string
		for event, err := range b.group.Stream().Tail(b.t.Context(), rheo.Filter{}, &at) {
			b.must(err)
			ids = append(ids, event.ID)
			if event.ID == "a3" {
				break
			}
		}
		for event, err := range b.group.Stream().Tail(b.t.Context(), rheo.Filter{}, &at) {
			b.must(err)
			ids = append(ids, event.ID)
			break
		}
		expectEqual(b.t, "continued", ids, []string{"a3", "b2"})
	})
}

// With a filter, Tail returns only the selected events.
func TestTailWithFilter(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		ctx, cancel := context.WithCancel(b.t.Context())
		tail := b.tail(ctx, rheo.Filter{IDs: []string{"e500", "e1200"}}, new(rheo.Position))
		b.append(numbered("e", 1500)...)
		expectEqual(b.t, "received", tail.received(), []string{"e500", "e1200"})
		cancel()
		if err := <-tail.ended; !errors.Is(err, context.Canceled) {
			b.t.Errorf("ended with %v", err)
		}
		tail = b.tail(b.t.Context(), rheo.Filter{Where: []rheo.Condition{{Field: "total"}}}, nil)
		if err := <-tail.ended; !errors.Is(err, rheo.ErrInvalid) {
			b.t.Errorf("bad filter: %v", err)
		}
	})
}

// If the store is unreachable, Tail waits, and no event is missing afterwards. It returns errors that waiting does not fix.
func TestTailWaitsForStore(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		endOutage := b.store.Inject(faultstore.Fail(fmt.Errorf("%w: no route", rheo.ErrUnavailable)))
		tail := b.tail(b.t.Context(), rheo.Filter{}, new(rheo.Position))
		b.append("e1")
		time.Sleep(10 * time.Minute)
		expectEqual(b.t, "during the outage", tail.received(), nil)
		endOutage()
		time.Sleep(30 * time.Second)
		expectEqual(b.t, "after the outage", tail.received(), []string{"e1"})
		if warnings := b.logs.at(slog.LevelWarn, ""); !slices.Equal(warnings, []string{"tail waits for the store"}) {
			b.t.Errorf("warnings: %v", warnings)
		}
		b.store.Inject(faultstore.Fail(fmt.Errorf("%w: no schema", rheo.ErrRefused)))
		if err := <-tail.ended; !errors.Is(err, rheo.ErrRefused) {
			b.t.Errorf("ended with %v", err)
		}
	})
}
