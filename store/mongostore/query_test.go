package mongostore_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

func (s *process) query(t *testing.T, stream string, filter rheo.Filter) (ids []string) {
	t.Helper()
	events, err := rheo.Collect(s.client.Stream(stream).Query(t.Context(), filter, nil))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids
}

// TestQueriesUseIndexes checks that the command has each condition for which there is an index.
func TestQueriesUseIndexes(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{PayloadIndex: true})
	s.create(t, "s", 1)
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i := range 4 {
		s.append(t, "s", rheo.Event{
			ID: fmt.Sprint("e", i), Type: fmt.Sprint("type", i), Key: fmt.Sprint("key", i),
			Metadata: map[string]string{"producer": fmt.Sprint("p", i)}, Timestamp: start.Add(time.Duration(i) * time.Hour),
			Payload: fmt.Appendf(nil, `{"a":{"b":%d}}`, i),
		})
	}
	where := func(field, op string, value any) rheo.Filter {
		return rheo.Filter{Where: []rheo.Condition{{Field: field, Op: op, Value: value}}}
	}
	for _, tt := range []struct {
		field  string
		filter rheo.Filter
	}{
		{"ids", where("id", "=", "e2")},
		{"events.type", where("type", "in", []string{"type2"})},
		{"events.key", where("key", "=", "key2")},
		{"terms", where("payload.a.b", "=", 2)},
		{"terms", where("metadata.producer", "=", "p2")},
		{"newest", rheo.Filter{Since: start.Add(2 * time.Hour), Before: start.Add(3 * time.Hour)}},
		{"oldest", where("timestamp", "=", start.Add(2*time.Hour))},
		{"last", rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 2}, {Field: "sequence", Op: "<=", Value: 3}}}},
	} {
		var mu sync.Mutex
		var filters []string
		s.proxy.watchRequests(func(_ string, body bson.Raw) {
			mu.Lock()
			defer mu.Unlock()
			filters = append(filters, asFind(body).Lookup("filter").String())
		})
		predicates, _ := tt.filter.Predicates()
		events, _, err := s.Query(t.Context(), store.QueryRequest{Stream: "s", Where: predicates, Limit: 10})
		s.proxy.watchRequests(nil)
		if err != nil || len(events) != 1 || events[0].ID != "e2" {
			t.Errorf("%s: found %v, want e2: %v", tt.field, events, err)
		}
		if len(filters) != 1 || !strings.Contains(filters[0], tt.field) {
			t.Errorf("the command does not have %s: %v", tt.field, filters)
		}
	}
}

// TestIndexCreatedLater creates the payload index when there are events already. Queries must find old and new events. A process
// that starts later fills the index, even if its options do not mention it.
func TestIndexCreatedLater(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{Prefix: newPrefix()})
	s.create(t, "s", 1)
	event := func(id, payload string) rheo.Event {
		e := eventsFor(0, id)[0]
		e.Payload = []byte(payload)
		return e
	}
	s.append(t, "s", event("before", `{"a":1}`), event("another", `{"a":2}`))
	indexing := *s
	indexing.options.PayloadIndex = true
	indexing.open(t)
	if err := indexing.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.append(t, "s", event("meanwhile", `{"a":1}`))
	later := s.newStore(t)
	later.append(t, "s", event("after", `{"a":1}`), event("empty", `{}`))
	ids := later.query(t, "s", rheo.Filter{Where: []rheo.Condition{{Field: "payload.a", Op: "=", Value: 1}}})
	expectIDs(t, "found", ids, []string{"before", "meanwhile", "after"})
	var document struct {
		Terms []int64 `bson:"terms"`
	}
	if err := s.collection("log").FindOne(t.Context(), bson.D{{Key: "ids", Value: "after"}}).Decode(&document); err != nil || len(document.Terms) != 1 || slices.Contains(document.Terms, 0) {
		t.Errorf("the hashes are %v, %v", document.Terms, err)
	}
}

// TestLatestEvents checks that the first page by time does not read the whole stream.
func TestLatestEvents(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 3)
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const n = 40
	for i := range n {
		e := eventsFor(i%3, fmt.Sprint("e", i))[0]
		e.Timestamp = start.Add(time.Duration(i) * time.Hour)
		s.append(t, "s", e)
	}
	for _, descending := range []bool{false, true} {
		want := []string{"e0", "e1", "e2"}
		if descending {
			want = []string{"e39", "e38", "e37"}
		}
		var events []rheo.Event
		var more bool
		var err error
		documents := s.countDocuments(func() {
			events, more, err = s.Query(t.Context(), store.QueryRequest{Stream: "s", ByTime: true, Descending: descending, Limit: 3})
		})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, e := range events {
			got = append(got, e.ID)
		}
		expectIDs(t, "page", got, want)
		if !more || documents > 8 {
			t.Errorf("descending %t: more is %t, %d documents were read", descending, more, documents)
		}
	}
}
