package redisstore_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/redisstore"
)

// A query with a lower bound for the timestamp finds all events, also late ones and after somebody has removed entries. It does
// not read the events before.
func TestQueryByTime(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{WithoutBlockingReads: true})
	s.createStream(t, "orders", 1)
	random := rand.New(rand.NewPCG(1, 1)) //nolint:gosec // each run is the same
	start := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	events := newEvents(10_000)
	for i := range events {
		events[i].Timestamp = start.Add(time.Duration(i) * time.Second)
		if random.IntN(10) == 0 {
			events[i].Timestamp = events[i].Timestamp.Add(-time.Duration(random.Int64N(int64(time.Hour))))
		}
	}
	stored := s.appendEvents(t, events...)
	for range 1000 {
		sequence := 1 + random.IntN(len(stored))
		s.do(t, "xdel", s.key("log"), sequence)
		stored[sequence-1].ID = ""
	}
	stored = slices.DeleteFunc(stored, func(e rheo.Event) bool { return e.ID == "" })
	for _, seconds := range []int{-3600, 0, 60, 3600, 9000, 9999, 86400} {
		from := start.Add(time.Duration(seconds) * time.Second)
		var want []int64
		for _, e := range stored {
			if !e.Timestamp.Before(from) {
				want = append(want, e.Sequence)
			}
		}
		before := s.sentBytes(t)
		filter := rheo.Filter{Where: []rheo.Condition{{Field: "timestamp", Op: ">=", Value: from}}}
		found, err := rheo.Collect(s.orders.Query(t.Context(), filter, nil))
		if err != nil {
			t.Fatal(err)
		}
		got := make([]int64, len(found))
		for i := range found {
			got[i] = found[i].Sequence
		}
		if !slices.Equal(got, want) {
			t.Errorf("from %v: got %d events, want %d", from, len(got), len(want))
		}
		const most = 300_000 // the whole log needs a megabyte
		if sent := s.sentBytes(t) - before; len(want) < 1000 && sent > most {
			t.Errorf("from %v: the server has sent %d bytes for %d events", from, sent, len(want))
		}
	}
}

// A query by key reads only the events of that key. The index shrinks with the log, and queries work without it if Redis loses it.
func TestKeyIndex(t *testing.T) {
	t.Parallel()
	s := openSubject(t, newClient(t, testservers.OwnRedis(t).URL()), redisstore.Options{WithoutBlockingReads: true})
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.client.EnsureStream(ctx, "orders", &rheo.StreamConfig{IndexKeys: true, MaxEvents: 401}))
	events := newEvents(2000)
	for i := range events {
		events[i].Key = strconv.Itoa(i % 400)
	}
	s.appendEvents(t, events...)
	expectEvents := func(want int) {
		t.Helper()
		if found, err := rheo.Collect(s.orders.Query(ctx, rheo.Filter{Keys: []string{"7"}}, nil)); len(found) != want || err != nil {
			t.Errorf("the key has %d events, %v; want %d", len(found), err, want)
		}
	}
	before := s.sentBytes(t)
	expectEvents(5)
	must(s.orders.AppendExpecting(ctx, "new", 0, rheo.Event{}))
	if sent := s.sentBytes(t) - before; sent > 5000 { // the log has 200 kB
		t.Errorf("the server has sent %d bytes for 5 events", sent)
	}

	must(s.orders.Trim(ctx))
	must(s.orders.Erase(ctx, rheo.Filter{Keys: []string{"new"}}))
	if members := s.do(t, "zcard", s.key("bykey")); members != int64(400+1) { // one is always there
		t.Errorf("the index has %v members for 400 events", members)
	}

	s.do(t, "del", s.key("bykey"))
	s.appendEvents(t, rheo.Event{Key: "7"})
	expectEvents(2)
}

// sentBytes returns how many bytes the server has sent to all clients.
func (s *subject) sentBytes(t *testing.T) int {
	t.Helper()
	n, err := strconv.Atoi(infoField(s.do(t, "info", "stats").(string), "total_net_output_bytes"))
	if err != nil {
		t.Fatal(err)
	}
	return n
}
