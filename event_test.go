package rheo_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestDefaultIDsAreUUIDv7InOrder(t *testing.T) {
	t.Parallel()
	form := regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)
	stream := newStream(t, nil)
	last := ""
	for range 1000 {
		stored, err := stream.Append(t.Context(), rheo.Event{})
		if err != nil {
			t.Fatal(err)
		}
		id := stored[0].ID
		if !form.MatchString(id) {
			t.Fatalf("%q is not a UUIDv7", id)
		}
		if id <= last {
			t.Fatalf("%q sorts before the earlier ID %q", id, last)
		}
		last = id
	}
}

// Append fills in what the caller has left out, and ignores where the event was stored before.
func TestAppendCompletesEvent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stream := newStream(t, nil)
		k, err := stream.PartitionOf(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		at := time.Date(2018, 2, 1, 3, 4, 5, 678_901_234, time.FixedZone("", 3600))
		got, err := stream.Append(t.Context(),
			rheo.Event{ID: "a", Sequence: 7, Stream: "elsewhere", Partition: 9, Key: "k", Metadata: map[string]string{}, Timestamp: at},
			rheo.Event{ID: "b", Key: "k"},
		)
		if err != nil {
			t.Fatal(err)
		}
		want := []rheo.Event{
			{
				ID: "a", Stream: "stream", Key: "k", Partition: k, Sequence: 1,
				Timestamp: time.Date(2018, 2, 1, 2, 4, 5, 678_901_000, time.UTC), Payload: []byte("null"),
			},
			{ID: "b", Stream: "stream", Key: "k", Partition: k, Sequence: 2, Timestamp: time.Now().UTC(), Payload: []byte("null")},
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	})
}

// The key decides about the partition, and without a key the ID does. AppendTo ignores both.
func TestPartitions(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	stored, err := stream.Append(t.Context(), rheo.Event{ID: "a", Key: "k"}, rheo.Event{ID: "b"})
	if err != nil {
		t.Fatal(err)
	}
	for i, key := range []string{"k", "b"} {
		if want, err := stream.PartitionOf(t.Context(), key); err != nil || stored[i].Partition != want {
			t.Errorf("%q: partition %d, want %d, %v", key, stored[i].Partition, want, err)
		}
	}
	for partition := range 4 {
		stored, err := stream.AppendTo(t.Context(), partition, rheo.Event{Key: "k"})
		if err != nil || stored[0].Partition != partition {
			t.Errorf("AppendTo: %v, %v", stored, err)
		}
	}
	for _, partition := range []int{-1, 4} {
		if _, err := stream.AppendTo(t.Context(), partition, rheo.Event{}); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("AppendTo partition %d: %v", partition, err)
		}
	}
}

func TestCausedBy(t *testing.T) {
	t.Parallel()
	first := rheo.Event{ID: "1", Metadata: map[string]string{"tenant": "x"}}
	second := rheo.Event{ID: "2", Metadata: map[string]string{"schema": "order"}}.CausedBy(first)
	third := rheo.Event{ID: "3"}.CausedBy(second)
	for _, test := range []struct {
		event rheo.Event
		want  map[string]string
	}{
		{first, map[string]string{"tenant": "x"}},
		{second, map[string]string{"causation_id": "1", "correlation_id": "1", "schema": "order"}},
		{third, map[string]string{"causation_id": "2", "correlation_id": "1"}},
	} {
		if diff := cmp.Diff(test.want, test.event.Metadata); diff != "" {
			t.Errorf("event %s: %s", test.event.ID, diff)
		}
	}
}

// If JSON cannot encode a value, Append returns the error.
func TestJSON(t *testing.T) {
	t.Parallel()
	if got := string(rheo.JSON(map[string]int{"total": 12})); got != `{"total":12}` {
		t.Errorf("encoded as %s", got)
	}
	good, bad := rheo.Event{Payload: rheo.JSON("good")}, rheo.Event{ID: "bad", Payload: rheo.JSON(make(chan int))}
	_, err := newStream(t, nil).Append(t.Context(), good, bad)
	want := `event 2 of 2 (id "bad"): invalid: payload cannot be encoded: json: unsupported type: chan int`
	if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
}

// An event that exceeds MaxPayload is refused.
func TestMaxPayload(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		options *rheo.Options
		limit   int
	}{{nil, 1 << 20}, {&rheo.Options{MaxPayload: 10}, 10}} {
		stream := newStream(t, test.options)
		for _, size := range []int{test.limit, test.limit + 1} {
			_, err := stream.Append(t.Context(), rheo.Event{Payload: []byte(`"` + strings.Repeat("x", size-2) + `"`)})
			want := fmt.Sprintf("payload has %d bytes, the limit is %d", size, test.limit)
			if tooLarge := size > test.limit; errors.Is(err, rheo.ErrInvalid) != tooLarge || tooLarge && !strings.Contains(err.Error(), want) {
				t.Errorf("limit %d, size %d: %v", test.limit, size, err)
			}
		}
	}
}

func TestInheritedMetadataFollowsThroughAllSteps(t *testing.T) {
	t.Parallel()
	stored := rheo.Event{ID: "1", Metadata: map[string]string{"tenant": "t-17", "a,b": "c", "trace": "x"}}
	first := stored.Inherit("tenant").Inherit("a,b", "tenant", "missing")
	second := rheo.Event{ID: "2", Metadata: map[string]string{"a,b": "own", "user": "u-1"}}.Inherit("user").CausedBy(first)
	third := rheo.Event{ID: "3"}.CausedBy(second)
	want := map[string]string{
		"causation_id": "2", "correlation_id": "1", "tenant": "t-17", "a,b": "own", "user": "u-1", "rheo_inherit": "a%2Cb,missing,tenant,user",
	}
	if !maps.Equal(third.Metadata, want) || len(stored.Metadata) != 3 {
		t.Errorf("the third event has %v, and the original %v", third.Metadata, stored.Metadata)
	}
}

func TestCauseWithoutIDWarnsOnce(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	client := rheo.New(memstore.New(nil), &rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	orders, err := client.EnsureStream(t.Context(), "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, id := range []string{"placed", "", ""} {
		_, err := orders.Append(t.Context(), rheo.Event{}.CausedBy(rheo.Event{ID: id}))
		if err != nil || strings.Count(log.String(), "CausedBy") != min(i, 1) {
			t.Errorf("append %d: %v, and the log is %q", i, err, &log)
		}
	}
}
