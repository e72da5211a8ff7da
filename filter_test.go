package rheo_test

import (
	"encoding/json"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// newStream returns a stream with four partitions in a new store.
func newStream(t *testing.T, options *rheo.Options) *rheo.Stream {
	t.Helper()
	stream, err := rheo.New(memstore.New(nil), options).EnsureStream(t.Context(), "stream", &rheo.StreamConfig{Partitions: 4})
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

// TestFilter tests one event with filters that select it and that do not.
func TestFilter(t *testing.T) {
	t.Parallel()
	noon := time.Date(2018, 1, 31, 12, 0, 0, 0, time.UTC)
	event := rheo.Event{
		ID: "e1", Type: "quake", Key: "uw", Timestamp: noon, Metadata: map[string]string{"a.b": "1"},
		Payload: []byte(`{"n": 1, "f": 1.50, "big": 9007199254740993, "t": true, "z": null, "o": {"x.y": [10, {"k": "v"}]}, "id": "inner"}`),
	}
	stream := newStream(t, nil)
	if _, err := stream.Append(t.Context(), event); err != nil {
		t.Fatal(err)
	}
	partition, err := stream.PartitionOf(t.Context(), "uw")
	if err != nil {
		t.Fatal(err)
	}
	where := func(field, op string, value any) rheo.Filter {
		return rheo.Filter{Where: []rheo.Condition{{Field: field, Op: op, Value: value}}}
	}
	type text string
	for _, test := range []struct {
		filter rheo.Filter
		want   bool
	}{
		{rheo.Filter{}, true},
		{rheo.Filter{IDs: []string{"e0", "e1"}, Keys: []string{"uw"}, Types: []string{"quake"}, Since: noon, Before: noon.Add(1)}, true},
		{rheo.Filter{IDs: []string{"e1"}, Keys: []string{"other"}}, false},
		{rheo.Filter{Types: []string{"other"}}, false},
		{rheo.Filter{Since: noon.Add(time.Microsecond)}, false},
		{rheo.Filter{Before: noon}, false},
		{where("id", "=", "e1"), true},
		{where("type", "in", []string{"blast", "quake"}), true},
		{where("type", "in", []text{"blast", "quake"}), true},
		{where("type", "in", []string{}), false},
		{where("key", "exists", nil), true},
		{where("partition", "=", partition), true},
		{where("partition", "in", []int{partition, 17}), true},
		{where("sequence", "<=", 1), true},
		{where("timestamp", "<", "2018-02-01T00:00:00Z"), true},
		{where("timestamp", ">=", noon.Add(time.Hour)), false},
		{where("metadata.a.b", "=", "1"), true},
		{where("payload.id", "=", "inner"), true},
		{where("payload.n", "=", 1), true},
		{where("payload.n", "=", 1.0), true},
		{where("payload.n", "=", uint8(1)), true},
		{where("payload.n", "=", json.Number("10e-1")), true},
		{where("payload.n", "=", "1"), false},
		{where("payload.f", ">", float32(1.25)), true},
		{where("payload.big", "=", int64(9007199254740993)), true},
		{where("payload.big", "=", int64(9007199254740992)), false},
		{where("payload.t", "=", true), true},
		{where("payload.z", "=", nil), true},
		{where(`payload.o.x\.y.0`, "=", 10), true},
		{where(`payload.o.x\.y.1.k`, "=", "v"), true},
		{where("payload.o.x.y.0", "exists", nil), false},
		{where("payload", "exists", nil), true},
	} {
		found, err := rheo.Collect(stream.Query(t.Context(), test.filter, nil))
		if err != nil || (len(found) == 1) != test.want {
			t.Errorf("%+v: found %d, %v, want %t", test.filter, len(found), err, test.want)
		}
	}
}

func TestBadConditions(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	for _, test := range []struct {
		condition rheo.Condition
		want      string
	}{
		{rheo.Condition{Field: "", Op: "=", Value: 1}, `field "" is unknown`},
		{rheo.Condition{Field: "total", Op: "=", Value: 1}, `field "total" is unknown; to select by the payload or the metadata, write "payload.total"`},
		{rheo.Condition{Field: "payload.a..b", Op: "=", Value: 1}, "has an empty part"},
		{rheo.Condition{Field: "payload.a", Op: "~", Value: 1}, `operator is "~", must be = !=`},
		{rheo.Condition{Field: "payload.a", Op: "=", Value: math.NaN()}, "which JSON cannot express"},
		{rheo.Condition{Field: "payload.a", Op: "=", Value: math.Inf(1)}, "which JSON cannot express"},
		{rheo.Condition{Field: "payload.a", Op: "=", Value: json.Number("x")}, "which JSON cannot express"},
		{rheo.Condition{Field: "payload.a", Op: "=", Value: []int{1}}, "must be a string, a number, a bool or nil"},
		{rheo.Condition{Field: "payload.a", Op: "=", Value: "a\x00b"}, "holds a NUL character"},
		{rheo.Condition{Field: "payload.a", Op: ">", Value: nil}, "only numbers and strings have an order"},
		{rheo.Condition{Field: "payload.a", Op: ">", Value: true}, "only numbers and strings have an order"},
		{rheo.Condition{Field: "payload.a", Op: "in", Value: 1}, "needs a slice of values"},
		{rheo.Condition{Field: "timestamp", Op: "=", Value: "yesterday"}, "needs a time such as"},
		{rheo.Condition{Field: "timestamp", Op: "=", Value: 5}, "needs a time or a string"},
	} {
		_, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{Where: []rheo.Condition{test.condition}}, nil))
		if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v, want %q", test.condition, err, test.want)
		}
	}
}

func TestEmptySelectionNeverWidens(t *testing.T) {
	t.Parallel()
	ctx, stream := t.Context(), newStream(t, nil)
	group, err := stream.EnsureGroup(ctx, "g", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Append(ctx, rheo.Event{Type: "a", Key: "alice"}, rheo.Event{Type: "a", Key: "bob"}, rheo.Event{Type: "a"}); err != nil {
		t.Fatal(err)
	}
	a := []string{"a"}
	for _, filter := range []rheo.Filter{
		{Keys: []string{}, Types: a},
		{IDs: []string{}, Types: a},
		{Types: []string{}, Since: time.Unix(0, 0)},
		{Where: []rheo.Condition{}, Types: a},
		{Keys: []string{"alice", ""}},
		{Where: []rheo.Condition{{Field: "key", Op: "in", Value: []string{""}}}},
		{Where: []rheo.Condition{{Field: "key", Op: "in", Value: []string{}}}},
	} {
		if n, err := stream.Erase(ctx, filter); n != 0 || !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("Erase(%+v): %d, %v", filter, n, err)
		}
		if _, err := group.Replay(ctx, filter); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("Replay(%+v): %v", filter, err)
		}
	}
	if _, err := rheo.Collect(group.DeadLetters(ctx, rheo.Filter{Keys: []string{}})); !errors.Is(err, rheo.ErrInvalid) {
		t.Errorf("DeadLetters of no keys: %v", err)
	}
	if n, err := stream.EraseKeys(ctx); n != 0 || err != nil {
		t.Errorf("EraseKeys of nobody: %d, %v", n, err)
	}
	if n, err := stream.EraseKeys(ctx, "alice", ""); n != 0 || !errors.Is(err, rheo.ErrInvalid) {
		t.Errorf("EraseKeys with an empty key: %d, %v", n, err)
	}
	if all, err := rheo.Collect(stream.Query(ctx, rheo.Filter{Keys: []string{}}, nil)); len(all) != 3 || err != nil {
		t.Errorf("Query with an empty list: %d events, %v", len(all), err)
	}
	if n, err := stream.EraseKeys(ctx, "alice"); n != 1 || err != nil {
		t.Errorf("EraseKeys: %d, %v", n, err)
	}
	for _, filter := range []rheo.Filter{{Where: []rheo.Condition{{Field: "key", Op: "=", Value: ""}}}, {Types: a}} {
		if n, err := stream.Erase(ctx, filter); n != 1 || err != nil {
			t.Errorf("Erase(%+v): %d, %v", filter, n, err)
		}
	}
}

func TestOnlyDeadLettersHaveATimeOfFailure(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	stream := newStream(t, nil)
	group, err := stream.EnsureGroup(ctx, "g", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Append(ctx, rheo.Event{Key: "alice"}); err != nil {
		t.Fatal(err)
	}
	for _, filter := range []rheo.Filter{{FailedSince: time.Now()}, {FailedBefore: time.Now(), Keys: []string{"alice"}}} {
		for call, err := range map[string]error{
			"Query":       errorOf(rheo.Collect(stream.Query(ctx, filter, nil))),
			"Scheduled":   errorOf(rheo.Collect(stream.Scheduled(ctx, filter))),
			"KeptEvents":  errorOf(rheo.Collect(stream.KeptEvents(ctx, filter))),
			"Erase":       errorOf(stream.Erase(ctx, filter)),
			"Replay":      errorOf(group.Replay(ctx, filter)),
			"EnsureGroup": errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: filter})),
			"Matcher":     errorOf(filter.Matcher()),
		} {
			if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), "select only dead letters") {
				t.Errorf("%s with %+v: %v", call, filter, err)
			}
		}
	}
}
