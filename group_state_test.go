package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// watchedSchedule calls each of its hooks once, before the next read of scheduled events or lookup of IDs.
type watchedSchedule struct {
	*memstore.Store
	before, beforeFind func() error
}

func callOnce(hook *func() error) error {
	call := *hook
	*hook = nil
	if call == nil {
		return nil
	}
	return call()
}

func (s *watchedSchedule) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	if err := callOnce(&s.before); err != nil {
		return nil, err
	}
	return s.Store.Scheduled(ctx, r)
}

func (s *watchedSchedule) FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]rheo.Event, error) {
	if err := callOnce(&s.beforeFind); err != nil {
		return nil, err
	}
	return s.Store.FindIDs(ctx, stream, ids)
}

func TestStateOfScheduledEvent(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	watched := &watchedSchedule{Store: memstore.New(nil)}
	jobs := rheotest.NewClient(t, watched, "jobs").Stream("jobs")
	worker, err := jobs.EnsureGroup(ctx, "worker", nil)
	if err != nil {
		t.Fatal(err)
	}
	events := make([]rheo.ScheduledEvent, 2500) // several pages, all overdue
	for i := range events {
		events[i].At = time.Date(2020, 1, 1, 0, 0, i, 0, time.UTC)
	}
	scheduled, err := jobs.Schedule(ctx, events...)
	if err != nil {
		t.Fatal(err)
	}
	last := scheduled[len(scheduled)-1].Event
	expectState := func(event rheo.Event, want string, wantErr error) {
		t.Helper()
		state, err := worker.StateOf(ctx, event)
		if got := fmt.Sprint(state, err); !errors.Is(err, wantErr) || !strings.Contains(got, want) {
			t.Errorf("got %s, want %q and %v", got, want, wantErr)
		}
	}
	expectState(last, "scheduled for 2020-01-01 00:41:39Z", nil)
	expectState(rheo.Event{ID: "unknown"}, "neither in the log nor scheduled", rheo.ErrNotFound)
	if err := worker.Wait(ctx, last); !errors.Is(err, rheo.ErrNotFound) || !strings.Contains(err.Error(), "if it is scheduled") {
		t.Errorf("Wait returned %v", err)
	}

	watched.before = func() error { return rheo.ErrRefused }
	expectState(last, "the scheduled events cannot be read", rheo.ErrNotFound)
	watched.before = func() error { return rheo.ErrUnavailable }
	expectState(last, "", rheo.ErrUnavailable)

	// The event moves to the log after StateOf has looked there.
	appendDue := func() error { return errorOf(jobs.AppendDue(ctx)) }
	watched.before = appendDue
	expectState(last, "not reached", nil)

	// Another one moves after StateOf has read where the log ends.
	scheduled, err = jobs.Schedule(ctx, events[0])
	if err != nil {
		t.Fatal(err)
	}
	watched.beforeFind = appendDue
	expectState(scheduled[0].Event, "not reached", nil)
}

func TestStateOfUnknownEventAfterDeadline(t *testing.T) {
	t.Parallel()
	watched := &watchedSchedule{Store: memstore.New(nil), before: func() error { return context.DeadlineExceeded }}
	worker, err := rheotest.NewClient(t, watched, "jobs").Stream("jobs").EnsureGroup(t.Context(), "worker", nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = worker.StateOf(t.Context(), rheo.Event{ID: "unknown"})
	if !errors.Is(err, rheo.ErrNotFound) || !strings.Contains(err.Error(), "the scheduled events cannot be read") {
		t.Errorf("got %v", err)
	}
}

func TestStateOfSaysThatTheDeadlineEndedItsScan(t *testing.T) {
	t.Parallel()
	watched := &watchedSchedule{Store: memstore.New(nil)}
	worker, err := rheotest.NewClient(t, watched, "jobs").Stream("jobs").EnsureGroup(t.Context(), "worker", nil)
	if err != nil {
		t.Fatal(err)
	}
	reminder := rheo.Event{ID: "reminder"}
	if _, err := worker.Stream().Schedule(t.Context(), rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: reminder}); err != nil {
		t.Fatal(err)
	}
	watched.before = func() error { return context.DeadlineExceeded }
	_, err = worker.StateOf(t.Context(), reminder)
	if !errors.Is(err, rheo.ErrNotFound) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "may be scheduled") {
		t.Errorf("got %v", err)
	}
}

// flakyHistory cannot change the history once EnsureGroup has been called.
type flakyHistory struct {
	*memstore.Store
	isDown, hasOpenedKeys bool
}

func (s *flakyHistory) EnsureGroup(ctx context.Context, stream, group string, c rheo.GroupConfig, after []int64) error {
	s.isDown = true
	return s.Store.EnsureGroup(ctx, stream, group, c, after)
}

func (s *flakyHistory) ChangeHistory(ctx context.Context, stream, group string, change store.HistoryChange) error {
	if s.isDown {
		return rheo.ErrUnavailable
	}
	return s.Store.ChangeHistory(ctx, stream, group, change)
}

func (s *flakyHistory) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	s.hasOpenedKeys = s.hasOpenedKeys || r.Action == store.OpenKeys
	return s.Store.Repair(ctx, r)
}

func (s *traceShop) drain(group *rheo.Group) {
	s.Helper()
	_, err := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil).Drain(s.Context())
	s.check(err)
}

func (s *traceShop) expectState(group *rheo.Group, e rheo.Event, want rheo.State) {
	s.Helper()
	if got, err := group.StateOf(s.Context(), e); err != nil || got.State != want {
		s.Errorf("the state of %q is %q, %v; want %q", e.ID, got.State, err, want)
	}
}

func TestStateAfterInterruptedFilterChange(t *testing.T) {
	t.Parallel()
	for _, revision := range []int{0, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			s := newTraceShop(t)
			config := &rheo.GroupConfig{Revision: 2, Filter: withTypes("a"), RatePerKey: rheo.Rate{Events: 1, Per: time.Second}}
			group, err := s.orders.EnsureGroup(t.Context(), "g", config)
			s.check(err)
			skipped := s.add(s.orders, rheo.Event{Type: "b"})
			handled := s.add(s.orders, rheo.Event{Type: "a"})
			s.drain(group)

			config.Filter = withTypes("a", "b")
			config.RatePerKey.Events++
			config.Revision = revision
			flaky := &flakyHistory{Store: s.store}
			orders := rheo.New(flaky, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream("orders")
			if _, err := orders.EnsureGroup(t.Context(), "g", config); !errors.Is(err, rheo.ErrAmbiguous) {
				t.Fatalf("got %v, want ErrAmbiguous", err)
			}
			s.check(errorOf(s.orders.EnsureGroup(t.Context(), "g", config)))
			s.expectState(group, skipped, rheo.StateHandledOrSkipped)
			s.expectState(group, handled, rheo.StateFinished)
			if (revision == 0 || revision > 2) && !flaky.hasOpenedKeys { // any other revision changes only the filter
				t.Error("the keys still wait under the earlier rate")
			}
		})
	}
}

func TestStateOfNamedEventWithoutKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTraceShop(t)
		stream, err := s.client.EnsureStream(t.Context(), "reports", &rheo.StreamConfig{Partitions: 8})
		s.check(err)
		group, err := stream.EnsureGroup(t.Context(), "g", nil)
		s.check(err)
		for i := range 4 {
			e := rheo.Event{ID: fmt.Sprint("report-", i)}
			s.check(errorOf(stream.Schedule(t.Context(), rheo.ScheduledEvent{Event: e, Name: "daily", At: time.Now()})))
			s.check(errorOf(stream.AppendDue(t.Context())))
			s.expectState(group, e, rheo.StateNotReached)
			s.drain(group)
			s.check(group.Wait(t.Context(), e))
		}
	})
}

func TestStateUnderHold(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]string{circuits.SlowReason: " are slow: ", "no VAT ID": " fail: "} {
		synctest.Test(t, func(t *testing.T) {
			s := newTraceShop(t)
			group, err := s.orders.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
			s.check(err)
			s.add(s.orders, rheo.Event{Key: "ann"})
			fetch := store.FetchRequest{Stream: "orders", Group: "g", Consumer: "c", Max: 1, LeaseDuration: time.Minute}
			_, _, err = s.store.Fetch(t.Context(), fetch)
			s.check(err)
			e := s.add(s.orders, rheo.Event{Key: "ann"})
			hold := rheo.Hold{Kind: rheo.HoldKey, Key: "ann", Reason: reason, Since: time.Now()}
			s.check(s.store.SaveHolds(t.Context(), "orders", "g", "c", []rheo.Hold{hold}, time.Minute))
			state, err := group.StateOf(t.Context(), e)
			s.check(err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for _, text := range []string{state.Why, fmt.Sprint(group.Wait(ctx, e))} {
				if !strings.Contains(text, want+reason) {
					t.Errorf("%q does not say %q", text, want+reason)
				}
			}
		})
	}
}
