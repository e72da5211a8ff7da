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
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// memoryStream is a stream in a memory store with all of its optional interfaces.
type memoryStream struct {
	*rheo.Stream
	t     *testing.T
	store *memstore.Store
}

func newMemoryStream(t *testing.T, config rheo.StreamConfig) *memoryStream {
	t.Helper()
	s := &memoryStream{t: t, store: memstore.New(nil)}
	s.ensure(config)
	return s
}

func (s *memoryStream) ensure(config rheo.StreamConfig) {
	s.t.Helper()
	var err error
	s.Stream, err = quietClient(s.store).EnsureStream(s.t.Context(), "stream", &config)
	s.must(nil, err)
}

// must takes the results of a call, and fails the test on its error.
func (s *memoryStream) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *memoryStream) listLogged() []rheo.Event {
	s.t.Helper()
	events, err := rheo.Collect(s.Query(s.t.Context(), rheo.Filter{}, nil))
	s.must(nil, err)
	return events
}

// countEverywhere counts the events in the log, the retained copies and the scheduled events.
func (s *memoryStream) countEverywhere() int {
	s.t.Helper()
	kept, err := rheo.Collect(s.KeptEvents(s.t.Context(), rheo.Filter{}))
	s.must(nil, err)
	scheduled, err := rheo.Collect(s.Scheduled(s.t.Context(), rheo.Filter{}))
	s.must(nil, err)
	return len(s.listLogged()) + len(kept) + len(scheduled)
}

// appendDeadLetters appends events that a group has rejected, so that a trim retains them.
func (s *memoryStream) appendDeadLetters(events ...rheo.Event) {
	s.t.Helper()
	ctx := s.t.Context()
	s.must(s.EnsureGroup(ctx, "group", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
	s.must(s.Append(ctx, events...))
	deliveries, _, err := s.store.Fetch(ctx, store.FetchRequest{Stream: "stream", Group: "group", Max: len(events), LeaseDuration: time.Hour})
	s.must(nil, err)
	r := store.SettleRequest{Stream: "stream", Group: "group"}
	for _, d := range deliveries {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Reject})
	}
	errs, err := s.store.Settle(ctx, r)
	s.must(nil, errors.Join(append(errs, err)...))
}

func (s *memoryStream) trimThrough(sequence int64) {
	s.t.Helper()
	s.must(s.store.Trim(s.t.Context(), store.TrimRequest{Stream: "stream", Through: []int64{sequence}, Limit: store.MaxBatch}))
}

// beforeCall is an observer that is called before each of a client's store calls.
type beforeCall func(name string)

func (f beforeCall) Start(ctx context.Context, operation observe.Operation) context.Context {
	f(operation.Name)
	return ctx
}

func (beforeCall) End(context.Context, observe.Operation, observe.Result) {}
func (beforeCall) Notice(context.Context, observe.Notice)                 {}

// observed returns the stream in another client.
func (s *memoryStream) observed(before beforeCall) *rheo.Stream {
	return rheo.New(s.store, &rheo.Options{Observer: before, Logger: slog.New(slog.DiscardHandler)}).Stream("stream")
}

func TestEraseFindsAnEventThatMoves(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(s *memoryStream) (move func()){
		"from the schedule to the log": func(s *memoryStream) func() {
			s.must(s.Schedule(s.t.Context(), rheo.ScheduledEvent{Event: rheo.Event{Key: "ada"}, At: time.Now().Add(time.Hour)}))
			time.Sleep(time.Hour)
			return func() { s.must(s.AppendDue(s.t.Context())) }
		},
		"from the log to a retained copy": func(s *memoryStream) func() {
			s.appendDeadLetters(rheo.Event{Key: "ada"})
			return func() { s.trimThrough(1) }
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			for at, calls := 1, 1; at <= calls; at++ {
				s := newMemoryStream(t, rheo.StreamConfig{})
				move := prepare(s)
				calls = 0
				s.must(s.observed(func(string) {
					calls++
					if calls == at {
						move()
					}
				}).EraseKeys(t.Context(), "ada"))
				if s.countEverywhere() != 0 {
					t.Errorf("the event is left if it moves %s before call %d", name, at)
				}
			}
		})
	}
}

func TestEraseSparesAStreamThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	s := newMemoryStream(t, rheo.StreamConfig{})
	s.must(s.Append(t.Context(), rheo.Event{Key: "ada"}))
	_, err := s.observed(func(call string) {
		if call == "store.erase" {
			s.must(nil, s.Delete(t.Context()))
			s.ensure(rheo.StreamConfig{})
			s.must(s.Append(t.Context(), rheo.Event{Key: "bob"}))
		}
	}).EraseKeys(t.Context(), "ada")
	if !errors.Is(err, rheo.ErrNotFound) || s.countEverywhere() != 1 {
		t.Errorf("the new stream has %d events, and the error is %v", s.countEverywhere(), err)
	}
}

func TestEraseReachesEveryPage(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const many = 1001 // one more than the largest page of events or keys
	keys := numbered("key", many)
	events := make([]rheo.Event, many)
	scheduled := make([]rheo.ScheduledEvent, many)
	for i, key := range keys {
		events[i] = rheo.Event{Key: key, Type: "order"}
		scheduled[i] = rheo.ScheduledEvent{Event: events[i], At: time.Now().Add(time.Hour)}
	}
	for by, erase := range map[string]func(*memoryStream) (int64, error){
		"key": func(s *memoryStream) (int64, error) { return s.EraseKeys(t.Context(), keys...) },
		"type": func(s *memoryStream) (int64, error) {
			return s.Erase(t.Context(), rheo.Filter{Types: []string{"order"}})
		},
	} {
		s := newMemoryStream(t, rheo.StreamConfig{})
		s.appendDeadLetters(events...)
		s.trimThrough(many)
		s.must(s.Append(t.Context(), events...))
		s.must(s.Schedule(t.Context(), scheduled...))
		erased, err := erase(s)
		if err != nil || erased != 3*many || s.countEverywhere() != 0 {
			t.Errorf("by %s: %d events are erased and %d are left, %v", by, erased, s.countEverywhere(), err)
		}
	}
}

// The store looks up only some of a key's retained copies, and the rest must be found by a scan.
func TestEraseReachesEveryCopyOfAKey(t *testing.T) {
	t.Parallel()
	for _, copies := range []int{50, 51, 52} {
		s := newMemoryStream(t, rheo.StreamConfig{})
		s.appendDeadLetters(slices.Repeat([]rheo.Event{{Key: "ada"}}, copies)...)
		s.trimThrough(int64(copies))
		s.must(quietClient(keptFinder{s.store}).Stream("stream").EraseKeys(t.Context(), "ada"))
		if left := s.countEverywhere(); left != 0 {
			t.Errorf("%d of %d copies are left", left, copies)
		}
	}
}

// keptFinder adds a lookup to a stream whose events all match it, and have been trimmed.
type keptFinder struct{ *memstore.Store }

func (f keptFinder) FindKept(ctx context.Context, r store.KeptRequest) (found []store.Place, err error) {
	events, err := f.Read(ctx, store.ReadRequest{Stream: r.Stream, Limit: r.Limit})
	for _, e := range events {
		found = append(found, store.Place{Partition: e.Partition, Sequence: e.Sequence})
	}
	return found, err
}

func TestEraseReachesEveryKeyInEveryGroup(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := newMemoryStream(t, rheo.StreamConfig{})
	groups := []string{"billing", "mail"}
	for _, name := range groups {
		s.must(s.EnsureGroup(ctx, name, nil))
		for _, key := range []string{"ada", "bob"} {
			s.must(s.Append(ctx, rheo.Event{Key: key, Type: "order"}))
			s.must(nil, s.Group(name).PauseKey(ctx, key, key+" has not paid", time.Time{}))
		}
		holds := []rheo.Hold{{Kind: rheo.HoldKey, Key: "ada", Reason: "declined", Since: time.Now()}}
		s.must(nil, s.store.SaveHolds(ctx, "stream", name, "web", holds, time.Hour))
	}
	s.must(s.Erase(ctx, rheo.Filter{Types: []string{"order"}}))
	for _, name := range groups {
		limits, err := s.Group(name).Limits(ctx, 10)
		s.must(nil, err)
		expectEqual(t, "limits of "+name, limits, slices.Repeat([]rheo.Limit{{Key: "(erased)", Kind: rheo.LimitPause}}, 2))
		info, err := s.Group(name).Info(ctx)
		s.must(nil, err)
		expectEqual(t, "holds of "+name, info.Holds, nil)
	}
}

// unconfirmedStore cannot tell whether its earlier writes are durable.
type unconfirmedStore struct{ *memstore.Store }

func (unconfirmedStore) Confirm(context.Context, string) error {
	return fmt.Errorf("%w: no replica has answered", rheo.ErrAmbiguous)
}

// An earlier call may have erased the events in a write that a failover can still undo.
func TestEraseWithoutAMatchWaitsForEarlierWrites(t *testing.T) {
	t.Parallel()
	s := newMemoryStream(t, rheo.StreamConfig{})
	_, err := quietClient(unconfirmedStore{s.store}).Stream("stream").EraseKeys(t.Context(), "ada")
	if !errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the error is %v", err)
	}
}
