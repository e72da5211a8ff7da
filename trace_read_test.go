package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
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
