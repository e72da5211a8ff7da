package mongostore_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// asFind converts an aggregation that wraps a read (staged_read.go) to the find command for that read. It returns other
// commands unchanged.
func asFind(body bson.Raw) bson.Raw {
	var aggregation struct {
		Pipeline []struct {
			Read *struct {
				Coll     string
				Pipeline []map[string]bson.RawValue
			} `bson:"$unionWith"`
		}
	}
	err := bson.Unmarshal(body, &aggregation)
	if err != nil || len(aggregation.Pipeline) == 0 || aggregation.Pipeline[len(aggregation.Pipeline)-1].Read == nil {
		return body
	}
	read := aggregation.Pipeline[len(aggregation.Pipeline)-1].Read
	find := bson.D{{Key: "find", Value: read.Coll}}
	for _, stage := range read.Pipeline {
		for name, field := range map[string]string{"$match": "filter", "$sort": "sort", "$limit": "limit"} {
			if value, ok := stage[name]; ok {
				find = append(find, bson.E{Key: field, Value: value})
			}
		}
	}
	converted, _ := bson.Marshal(find) // all values come from a valid document
	return converted
}

// countExamined repeats the commands "find" of a call with "explain", and returns how many documents of the log the server has looked at.
func (s *process) countExamined(t *testing.T, call func()) (examined int64) {
	t.Helper()
	var finds []bson.D
	s.proxy.watchRequests(func(command string, body bson.Raw) {
		body = asFind(body)
		if name, _ := body.Lookup("find").StringValueOK(); name != s.collection("log").Name() {
			return
		}
		var find bson.D
		for _, field := range []string{"find", "filter", "sort", "hint", "limit"} {
			if value, err := body.LookupErr(field); err == nil {
				find = append(find, bson.E{Key: field, Value: value})
			}
		}
		if _, err := body.LookupErr("limit"); err != nil && body.Lookup("batchSize").IsNumber() { // the store does not read on
			find = append(find, bson.E{Key: "limit", Value: body.Lookup("batchSize")})
		}
		finds = append(finds, find)
	})
	call()
	s.proxy.watchRequests(nil)
	if len(finds) == 0 {
		t.Error("the call has not read the log")
	}
	for _, find := range finds {
		reply, err := s.database.RunCommand(t.Context(), bson.D{{Key: "explain", Value: find}, {Key: "verbosity", Value: "executionStats"}}).Raw()
		if err != nil {
			t.Fatal(err)
		}
		examined += reply.Lookup("executionStats", "totalDocsExamined").AsInt64()
	}
	return examined
}

// TestManyPartitions has more partitions than MongoDB merges in one query.
func TestManyPartitions(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const partitions, rounds = 256, 6
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", partitions)
	for round := range rounds {
		var batch []rheo.Event
		for p := range partitions {
			batch = append(batch, eventsFor(p, fmt.Sprint(round, "-", p))...)
			batch[p].Timestamp = time.Unix(int64(round*partitions+p), 0)
		}
		s.append(t, "s", batch...)
	}
	if _, err := s.client.Stream("s").EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Start: rheo.End}); err != nil {
		t.Fatal(err)
	}
	reader := s.newNeighbor(t)
	reader.fetch(t, "s")
	for name, call := range map[string]func(){
		"an idle fetch": func() { reader.fetch(t, "s") },
		"a query by time": func() {
			events, _, err := reader.Query(t.Context(), store.QueryRequest{Stream: "s", ByTime: true, Descending: true, Limit: 2})
			if err != nil || len(events) != 2 || events[0].ID != "5-255" {
				t.Errorf("the latest events are %v, %v", events, err)
			}
		},
	} {
		if n := reader.countExamined(t, call); n > 2*partitions {
			t.Errorf("%s has looked at %d of %d commits", name, n, rounds*partitions)
		}
	}
}

// MongoDB plans each branch of a filter by itself. With hundreds of them, that takes longer than to read the events.
func TestScatteredRetriesOfOneCommitShareABranch(t *testing.T) {
	t.Parallel()
	const events = 60
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	ids := make([]string, events)
	for i := range ids {
		ids[i] = fmt.Sprint(i)
	}
	s.append(t, "s", eventsFor(0, ids...)...)
	var settlements []store.Settlement
	for i, d := range s.fetch(t, "s") {
		outcome := []store.Outcome{store.Acknowledge, store.Retry}[i%2]
		settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: outcome})
	}
	if err := s.trySettle(t.Context(), "s", settlements...); err != nil {
		t.Fatal(err)
	}

	var most atomic.Int64
	s.proxy.watchRequests(func(_ string, body bson.Raw) {
		if array, ok := asFind(body).Lookup("filter", "$or").ArrayOK(); ok {
			branches, _ := array.Values()
			most.Store(max(most.Load(), int64(len(branches))))
		}
	})
	retries := s.fetch(t, "s")
	s.proxy.watchRequests(nil)
	if len(retries) != events/2 || most.Load() > 2 {
		t.Errorf("got %d retries with a filter of %d branches, want %d with at most 2", len(retries), most.Load(), events/2)
	}
}
