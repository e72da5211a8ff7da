package redisstore_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// newOldSubject returns a store with data from before groups had the field "config". The file has the commands that wrote them,
// each word in quotes.
func newOldSubject(t *testing.T, clock *testClock) *subject {
	t.Helper()
	s := newSubject(t, redisstore.Options{Clock: clock})
	commands, err := os.ReadFile("testdata/without_config.txt")
	if err != nil {
		t.Fatal(err)
	}
	quoted := regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	for line := range strings.Lines(string(commands)) {
		var command []any
		for _, text := range quoted.FindAllString(line, -1) {
			word, err := strconv.Unquote(text)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if rest, isKey := strings.CutPrefix(word, "old:"); isKey {
				word = s.prefix + ":" + rest
			}
			command = append(command, word)
		}
		s.do(t, command...)
	}
	return s
}

func TestOldEvents(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newOldSubject(t, clock)
	info, err := s.orders.Info(t.Context())
	if err != nil || info.Config.Partitions != 2 || !info.CreatedAt.Equal(clock.now) || !slices.Equal(info.Last, []int64{6, 1}) {
		t.Errorf("%+v, %v", info, err)
	}
	events, err := rheo.Collect(s.orders.Query(t.Context(), rheo.Filter{}, nil))
	if err != nil || len(events) != 7 {
		t.Fatalf("%d events, %v", len(events), err)
	}
	e := events[3]
	if e.ID != "o-4" || e.Key != "alice" || e.Type != "order.placed" || e.Metadata["tenant"] != "a" ||
		string(e.Payload) != `{"total":12}` || !e.Timestamp.Equal(clock.now.Add(time.Minute)) || e.Sequence != 4 {
		t.Errorf("%+v", e)
	}
	stored, duplicates := s.appendDirectly(t, events[0], events[2], rheo.Event{ID: "new"})
	if duplicates != 2 || stored[0].Sequence != 1 || stored[1].Sequence != 3 || stored[2].Sequence != 7 {
		t.Errorf("%d duplicates: %+v", duplicates, stored)
	}
}

// The release that wrote the data forgot IDs after two days, but they are still in the log.
func TestOldIDsAreRemembered(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newOldSubject(t, clock)
	clock.advance(1000 * time.Hour)
	s.do(t, "del", s.key("ids:0"), s.key("ids:1")) // they have expired
	events, err := s.Read(t.Context(), store.ReadRequest{Stream: "orders", Limit: 10})
	if err != nil {
		t.Fatal(err)
	}
	if _, duplicates := s.appendDirectly(t, events...); duplicates != 6 {
		t.Errorf("%d of %d events are duplicates", duplicates, len(events))
	}
}

func TestOldGroup(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newOldSubject(t, clock)
	ctx := t.Context()
	clock.advance(2 * time.Hour)
	if _, err := s.orders.EnsureGroup(ctx, "all", &rheo.GroupConfig{Ordering: rheo.OrderingPartition}); !errors.Is(err, rheo.ErrConflict) {
		t.Errorf("EnsureGroup with another ordering: %v", err)
	}
	same := &rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingNone, MaxRetryDelay: time.Hour}
	group, err := s.orders.EnsureGroup(ctx, "all", same)
	if err != nil {
		t.Fatal(err)
	}
	info, err := group.Info(ctx)
	if err != nil || info.Config.MaxAttempts != 3 || info.Unfinished != 5 || info.Retrying != 3 || info.DeadLetters != 1 {
		t.Errorf("%+v, %v", info, err)
	}
	letters, err := rheo.Collect(group.DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].Sequence != 2 || letters[0].Reason != "no stock" || letters[0].Attempts != 1 {
		t.Errorf("%+v, %v", letters, err)
	}
	deliveries, _, err := s.Fetch(ctx, store.FetchRequest{
		Stream: "orders", Group: "all", Consumer: "consumer", Partitions: []int{0}, Max: 10, LeaseDuration: leaseDuration,
	})
	if err != nil || !slices.Equal(sequencesOf(deliveries), []int64{3, 4, 5, 6}) {
		t.Fatalf("%v, %v", sequencesOf(deliveries), err)
	}
	if d := deliveries[0]; d.Attempt != 2 || d.LastError != "card service" || deliveries[3].Attempt != 1 {
		t.Errorf("%+v", d)
	}
	s.acknowledge(t, deliveries...)
}

// Old events can be removed and erased. An old group counts as abandoned only if nobody uses it from now on.
func TestRetentionOfOldData(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newOldSubject(t, clock)
	ctx := t.Context()
	clock.advance(1000 * time.Hour)
	for _, want := range []time.Duration{0, time.Hour} {
		if info, err := s.orders.Group("all").Info(ctx); err != nil || info.Idle != want || info.Missed != 0 {
			t.Errorf("%+v, %v", info, err)
		}
		clock.advance(time.Hour)
	}
	if n, err := s.orders.Erase(ctx, rheo.Filter{IDs: []string{"o-4"}}); err != nil || n != 1 {
		t.Errorf("erased %d events, %v", n, err)
	}
	s.trim(t, 3)
	info, err := s.orders.Info(ctx)
	if err != nil || !slices.Equal(info.First, []int64{4, 1}) || info.Events != 4 {
		t.Errorf("%+v, %v", info, err)
	}
	letters, err := rheo.Collect(s.orders.Group("all").DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].Payload == nil {
		t.Errorf("%+v, %v", letters, err)
	}
	if _, err := s.client.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxEvents: 10}); err != nil {
		t.Error(err)
	}
	if err := s.orders.Delete(ctx); err != nil {
		t.Error(err)
	}
	s.checkOnlyMarks(t, "{orders")
}

// In the old data, a group could read only some partitions. It gets the others from now on.
func TestOldGroupOfOnePartition(t *testing.T) {
	t.Parallel()
	s := newOldSubject(t, newTestClock())
	info, err := s.orders.Group("part").Info(t.Context())
	if err != nil || info.Config.Ordering != rheo.OrderingPartition || info.Config.MaxAttempts != 5 ||
		len(info.Partitions) != 2 || info.Unfinished != 0 {
		t.Errorf("%+v, %v", info, err)
	}
	s.appendDirectly(t, rheo.Event{ID: "new"})
	deliveries := s.fetchEvents(t, "part", 10)
	if len(deliveries) != 1 || deliveries[0].ID != "new" {
		t.Errorf("%+v", deliveries)
	}
	if record := s.do(t, "hget", s.prefix+":{orders}:groups", "part").(string); !strings.Contains(record, `"config":{`) {
		t.Errorf("the group was not converted: %s", record)
	}
}
