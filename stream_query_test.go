package rheo_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func eventIDs(events []rheo.Event) (ids []string) {
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids
}

// With Limit and After, a query returns a result page by page, in each order.
func TestQueryPages(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	for i := range 1200 { // more than a query reads at once
		e := rheo.Event{ID: fmt.Sprintf("%04d", i), Key: fmt.Sprint(i % 9), Timestamp: noon.Add(time.Duration(i/3) * time.Second)}
		if _, err := stream.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	for _, options := range []rheo.QueryOptions{{}, {Descending: true}, {ByTime: true}, {ByTime: true, Descending: true}} {
		all, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{}, &options))
		if err != nil || len(all) != 1200 {
			t.Fatalf("%+v: %d events, %v", options, len(all), err)
		}
		var pages []string
		options.Limit = 700
		for {
			page, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{}, &options))
			if err != nil {
				t.Fatal(err)
			}
			if len(page) == 0 {
				break
			}
			pages = append(pages, eventIDs(page)...)
			options.After = &page[len(page)-1]
		}
		if !slices.Equal(pages, eventIDs(all)) {
			t.Errorf("%+v: the pages differ from the whole result", options)
		}
		inOrder := slices.IsSortedFunc(all, func(a, b rheo.Event) int {
			order := a.Timestamp.Compare(b.Timestamp)
			if !options.ByTime {
				order = a.Partition - b.Partition
			}
			if options.Descending {
				return -order
			}
			return order
		})
		if !inOrder {
			t.Errorf("%+v: wrong order", options)
		}
	}
}

func TestBadQueryOptions(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	for _, options := range []rheo.QueryOptions{{Limit: -1}, {After: &rheo.Event{ID: "not stored"}}} {
		if _, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{}, &options)); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("%+v: %v", options, err)
		}
	}
}

// Collect returns the values before the error, and the error.
func TestCollect(t *testing.T) {
	t.Parallel()
	failure := errors.New("failure")
	values, err := rheo.Collect(func(yield func(int, error) bool) {
		_ = yield(1, nil) && yield(2, nil) && yield(3, failure)
	})
	if !slices.Equal(values, []int{1, 2}) || !errors.Is(err, failure) {
		t.Errorf("%v, %v", values, err)
	}
	if values, err := rheo.Collect(func(func(int, error) bool) {}); values != nil || err != nil {
		t.Errorf("%v, %v", values, err)
	}
}

// Stores keep whole microseconds. The position at the time of an event, with its nanoseconds, must be before this event.
func TestPositionBetweenMicroseconds(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	when := time.Date(2026, 1, 1, 12, 0, 0, 123_456_789, time.UTC)
	if _, err := stream.Append(t.Context(), rheo.Event{Timestamp: when}); err != nil {
		t.Fatal(err)
	}
	group, err := stream.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Start: rheo.PositionAt(when)})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := group.Info(t.Context()); err != nil || info.Unfinished != 1 {
		t.Errorf("PositionAt: %d unfinished, %v", info.Unfinished, err)
	}
}

func TestReplayOnMissingGroup(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	if _, err := stream.Group("none").Replay(t.Context(), rheo.Filter{IDs: []string{"none"}}); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("got %v", err)
	}
}
