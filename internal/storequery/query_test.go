package storequery_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// testSource has one partition. As the interface allows, it uses the memory of an event again for the next one.
type testSource struct {
	last     int64
	located  map[string]int64 // nil if there is no index
	brokenAt int64            // the event that cannot be read
	walked   int
}

func (s *testSource) Last(context.Context, int) (int64, error) { return s.last, nil }

func (s *testSource) Locate(_ context.Context, _ int, id string) (sequence int64, ok bool, err error) {
	return s.located[id], s.located != nil, nil
}

var errBroken = errors.New("broken")

func (s *testSource) Walk(_ context.Context, _ int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	return func(yield func(*rheo.Event, error) bool) {
		var e rheo.Event
		for offset := range last - first + 1 {
			sequence := first + offset
			if descending {
				sequence = last - offset
			}
			s.walked++
			if sequence == s.brokenAt {
				yield(nil, errBroken)
				return
			}
			e = rheo.Event{ID: fmt.Sprint("e", sequence), Sequence: sequence, Timestamp: time.Unix(1000-sequence, 0), Payload: []byte("null")}
			if !yield(&e, nil) {
				return
			}
		}
	}
}

func sequencesOf(events []rheo.Event) (sequences []int64) {
	for i := range events {
		sequences = append(sequences, events[i].Sequence)
	}
	return sequences
}

func whereID(ids ...any) []store.Predicate {
	return []store.Predicate{{Field: "id", Op: "in", Values: ids}}
}

func TestQueryReturnsPages(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		request store.QueryRequest
		want    string
	}{
		"ascending":           {store.QueryRequest{}, "[1 2 3] [4 5 6] [7]"},
		"descending":          {store.QueryRequest{Descending: true}, "[7 6 5] [4 3 2] [1]"},
		"by time":             {store.QueryRequest{ByTime: true}, "[7 6 5] [4 3 2] [1]"},
		"by time, descending": {store.QueryRequest{ByTime: true, Descending: true}, "[1 2 3] [4 5 6] [7]"},
		"with a condition": {
			store.QueryRequest{Where: []store.Predicate{{Field: "timestamp", Op: "<", Values: []any{time.Unix(997, 0)}}}}, "[4 5 6] [7]",
		},
		"by ID": {store.QueryRequest{Where: whereID("e5", "e2", "e9")}, "[2 5]"},
	} {
		r, got := c.request, ""
		r.Limit = 3
		for more := true; more; {
			var page []rheo.Event
			var err error
			page, more, err = storekit.Query(t.Context(), &testSource{last: 7}, r, 1)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			got += fmt.Sprint(" ", sequencesOf(page))
			last := page[len(page)-1]
			r.AfterTime, r.AfterPartition, r.AfterSequence = last.Timestamp, last.Partition, last.Sequence
		}
		if got != " "+c.want {
			t.Errorf("%s: got%s, want %s", name, got, c.want)
		}
	}
}

func TestQueryUsesTheIndex(t *testing.T) {
	t.Parallel()
	source := &testSource{last: 1_000_000, located: map[string]int64{"e5": 5, "e900000": 900_000}}
	page, more, err := storekit.Query(t.Context(), source, store.QueryRequest{Where: whereID("e900000", "e5", "none"), Limit: 10}, 1)
	if err != nil || more || fmt.Sprint(sequencesOf(page)) != "[5 900000]" || source.walked != 2 {
		t.Errorf("got %v, %t, %v after %d events", sequencesOf(page), more, err, source.walked)
	}
}

func TestQueryReturnsErrors(t *testing.T) {
	t.Parallel()
	if _, _, err := storekit.Query(t.Context(), &testSource{last: 7, brokenAt: 5}, store.QueryRequest{Limit: 10}, 1); !errors.Is(err, errBroken) {
		t.Errorf("a source that fails: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	nothing := store.QueryRequest{Where: []store.Predicate{{Field: "key", Op: "=", Values: []any{"none"}}}, Limit: 10}
	if _, _, err := storekit.Query(ctx, &testSource{last: 100_000}, nothing, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("an ended context: %v", err)
	}
}
