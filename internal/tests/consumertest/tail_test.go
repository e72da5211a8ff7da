package consumertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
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
		if at != "2.1@"+b.streamID() {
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
		if warnings := b.logs.at(slog.LevelWarn, ""); !slices.Equal(warnings, []string{"tail is waiting for the store"}) {
			b.t.Errorf("warnings: %v", warnings)
		}
		b.store.Inject(faultstore.Fail(fmt.Errorf("%w: no schema", rheo.ErrRefused)))
		if err := <-tail.ended; !errors.Is(err, rheo.ErrRefused) {
			b.t.Errorf("ended with %v", err)
		}
	})
}

func (b *testbed) streamID() rheo.Position {
	b.t.Helper()
	info, err := b.direct.Stream().Info(b.t.Context())
	b.must(err)
	return rheo.Position(info.ID)
}

// endedWith returns the last element, or nil if the tail still runs.
func (t *tailing) endedWith() error {
	synctest.Wait()
	select {
	case err := <-t.ended:
		return err
	default:
		return nil
	}
}

// A position without the ID of the stream keeps its form.
func TestTailFromSequences(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2")
		at := rheo.Position("1")
		expectEqual(b.t, "received", b.tail(b.t.Context(), rheo.Filter{}, &at).received(), []string{"e2"})
		if at != "2" {
			b.t.Errorf("position %q", at)
		}
	})
}

// rewindingStore has one stream, whose events a test can replace. Like a store that somebody else has written, it has no IDs.
type rewindingStore struct {
	rheo.Store
	now    atomic.Pointer[rheo.Store]
	behind atomic.Pointer[rheo.Store] // answers Read, if it is set
}

//nolint:gocritic // atomic.Pointer needs a pointer to the interface
func storeWith(t *testing.T, partitions int, ids ...string) *rheo.Store {
	t.Helper()
	var s rheo.Store = memstore.New(nil)
	stream, err := rheo.New(s, nil).EnsureStream(t.Context(), "stream", &rheo.StreamConfig{Partitions: partitions})
	for i := 0; i < len(ids) && err == nil; i++ {
		_, err = stream.AppendTo(t.Context(), 0, rheo.Event{ID: ids[i], Timestamp: time.Unix(1, 0)})
	}
	if err != nil {
		t.Fatal(err)
	}
	return &s
}

func (s *rewindingStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	infos, err := (*s.now.Load()).Streams(ctx, names...)
	for i := range infos {
		infos[i].ID = ""
	}
	return infos, err
}

func (s *rewindingStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	return (*cmp.Or(s.behind.Load(), s.now.Load())).Read(ctx, r)
}

// tailRewinding starts a tail that has read a, b and c.
func (b *testbed) tailRewinding() (*rewindingStore, *tailing) {
	s := &rewindingStore{Store: b.store}
	s.now.Store(storeWith(b.t, 1, "a", "b", "c"))
	b.group = groupOf(rheo.New(s, nil))
	tail := b.tail(b.t.Context(), rheo.Filter{}, new(rheo.Position))
	expectEqual(b.t, "at first", tail.received(), []string{"a", "b", "c"})
	return s, tail
}

func TestTailNoticesThatTheLogWentBack(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		partitions int
		ids        []string
		want       error
	}{
		"shorter":         {1, []string{"a"}, rheo.ErrConflict},
		"as long again":   {1, []string{"a", "x", "y"}, rheo.ErrConflict},
		"longer again":    {1, []string{"a", "x", "y", "z"}, rheo.ErrConflict},
		"more partitions": {4, []string{"a", "b", "c"}, rheo.ErrNotFound},
	} {
		withGroup(t, func(b *testbed) {
			s, tail := b.tailRewinding()
			s.now.Store(storeWith(b.t, test.partitions, test.ids...))
			b.pass(6 * time.Second)
			expectEqual(b.t, name, tail.received(), nil)
			if err := tail.endedWith(); !errors.Is(err, test.want) {
				b.t.Errorf("%s: ended with %v", name, err)
			}
		})
	}
}

// A reply from the past neither ends a tail nor makes it pass events.
func TestTailWithStaleReplies(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		s, tail := b.tailRewinding()
		s.now.Store(storeWith(b.t, 1, "a"))
		b.pass(1500 * time.Millisecond)
		s.behind.Store(storeWith(b.t, 1, "a", "b", "c"))
		s.now.Store(storeWith(b.t, 1, "a", "b", "c", "d", "e"))
		b.pass(time.Minute)
		s.behind.Store(nil)
		b.pass(time.Second)
		expectEqual(b.t, "received", tail.received(), []string{"d", "e"})
		b.must(tail.endedWith())
	})
}

// A tail passes erased and trimmed events, also if it has read one of them last. It warns of trimmed events that it has not read.
func TestTailPassesRemovedEvents(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		ctx := b.t.Context()
		b.append("e1", "e2", "e3", "e4")
		_, err := b.inner.Trim(ctx, store.TrimRequest{Stream: "stream", Through: []int64{2}, Limit: 2})
		b.must(err)
		at := rheo.Position("1")
		tail := b.tail(ctx, rheo.Filter{}, &at)
		expectEqual(b.t, "after the trim", tail.received(), []string{"e3", "e4"})
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "events"), []string{"MaxAge or MaxEvents has removed events before tail could read them: 1"})
		_, err = b.direct.Stream().Erase(ctx, rheo.Filter{IDs: []string{"e4"}})
		b.must(err)
		b.pass(time.Minute)
		b.append("e5")
		expectEqual(b.t, "after the erasure", tail.received(), []string{"e5"})
	})
}
