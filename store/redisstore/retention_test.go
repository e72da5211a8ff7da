package redisstore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// eraseRequest asks to erase events of partition 0 of the stream "orders".
func eraseRequest(first, last int64) store.EraseRequest {
	return store.EraseRequest{Stream: "orders", Ranges: map[int][]store.Range{0: {{From: first, To: last}}}}
}

// trim removes the events of partition 0 up to a sequence.
func (s *subject) trim(t *testing.T, through int64) int64 {
	t.Helper()
	n, err := s.Trim(t.Context(), store.TrimRequest{Stream: "orders", Through: []int64{through}, Limit: 100_000})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (s *subject) checkLength(t *testing.T, when string, want int64) {
	t.Helper()
	if n := s.do(t, "xlen", s.key("log")); n != want {
		t.Errorf("%s the log has %v entries, want %d", when, n, want)
	}
}

// The entry of a dead letter stays in the Redis Stream until no group needs it.
func TestEntriesOfDeadLetters(t *testing.T) {
	t.Parallel()
	const events, dead = 3000, 1500
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "g", "other")
	s.appendEvents(t, newEvents(events)...)
	r := settleRequest(acknowledge, s.fetchEvents(t, "g", events)...)
	for i := range dead {
		r.Settlements[2*i].Outcome = store.Reject
	}
	if err := joinErrors(s.Settle(t.Context(), r)); err != nil {
		t.Fatal(err)
	}
	if n := s.trim(t, events); n != events {
		t.Errorf("removed %d events", n)
	}
	s.checkLength(t, "after a trim", dead)
	if found, err := rheo.Collect(s.orders.Query(t.Context(), rheo.Filter{}, nil)); err != nil || len(found) != 0 {
		t.Errorf("a query finds %d removed events, %v", len(found), err)
	}
	if got := s.fetchEvents(t, "other", 10); len(got) != 0 {
		t.Errorf("another group gets %v", sequencesOf(got))
	}
	letters, err := rheo.Collect(s.orders.Group("g").DeadLetters(t.Context(), rheo.Filter{}))
	if err != nil || len(letters) != dead || letters[dead-1].Payload == nil {
		t.Fatalf("%d dead letters, %v", len(letters), err)
	}
	if _, err := s.orders.Group("g").Discard(t.Context(), letters[1:]...); err != nil {
		t.Fatal(err)
	}
	s.appendEvents(t, newEvents(10)...)
	for range 10 { // each looks at a limited number of entries
		s.trim(t, events+5)
	}
	s.checkLength(t, "after most dead letters were discarded", 1+5)
	if _, err := s.orders.Group("g").Discard(t.Context(), letters[0]); err != nil {
		t.Fatal(err)
	}
	s.trim(t, events+5)
	s.checkLength(t, "after all were discarded", 5)
	if s.do(t, "hexists", s.key("meta"), "kept") != int64(0) {
		t.Error("the metadata says that the log has old entries")
	}
}

// The store knows the IDs of erased events, wherever it kept them before.
func TestErasedIDs(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	id := func(n int) string { // all are UUIDv7s of the same time
		return fmt.Sprintf("%012x", time.Now().Add(-time.Minute).UnixMilli())[:8] + fmt.Sprintf("-0000-7000-8000-%012x", n)
	}
	ids := []string{id(10), id(20), id(30)}
	s.appendDirectly(t, rheo.Event{ID: ids[0]}, rheo.Event{ID: ids[1]}, rheo.Event{ID: ids[2]})
	late := []rheo.Event{{ID: id(12)}, {ID: id(13)}, {ID: id(14)}}
	s.appendDirectly(t, late...)
	s.appendDirectly(t, rheo.Event{ID: "other"})
	if n, err := s.Erase(t.Context(), eraseRequest(1, 7)); err != nil || n != 7 {
		t.Fatalf("erased %d events, %v", n, err)
	}
	for sequence, id := range []string{ids[0], ids[1], ids[2], late[0].ID, late[1].ID, late[2].ID, "other"} {
		stored, duplicates := s.appendDirectly(t, rheo.Event{ID: id, Key: "another"})
		if duplicates != 1 || stored[0].Sequence != int64(sequence+1) || stored[0].Payload != nil || stored[0].ID != id {
			t.Errorf("%d duplicates: %+v", duplicates, stored[0])
		}
	}
	if stored, duplicates := s.appendDirectly(t, late...); duplicates != 3 || stored[2].Sequence != 6 {
		t.Errorf("%d duplicates of a late batch: %+v", duplicates, stored)
	}
	s.appendDirectly(t, rheo.Event{ID: "last"})
	s.trim(t, 7)
	if n := s.do(t, "exists", s.key("erased"), s.key("erased:ids")); n != int64(0) {
		t.Error("Redis still knows erased events that were removed")
	}
}

// A Redis consumer group of somebody else must not be in the way.
func TestConsumerGroupOfSomebodyElse(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(5)...)
	s.do(t, "xgroup", "create", s.key("log"), "foreign", "0")
	if n, err := s.Erase(t.Context(), eraseRequest(4, 4)); err != nil || n != 1 {
		t.Errorf("erased %d events, %v", n, err)
	}
	if n := s.trim(t, 3); n != 3 {
		t.Errorf("removed %d events", n)
	}
	if err := s.orders.Delete(t.Context()); err != nil {
		t.Error(err)
	}
}

// checkOnlyMarks fails the test if Redis has keys that contain a text, other than marks of deletions, which it will remove by itself.
func (s *subject) checkOnlyMarks(t *testing.T, text string) {
	t.Helper()
	for _, key := range s.do(t, "keys", s.prefix+":*").([]any) {
		if strings.Contains(key.(string), text) && (!strings.Contains(key.(string), ":deleted:") || s.do(t, "pttl", key).(int64) <= 0) {
			t.Errorf("Redis still has %s", key)
		}
	}
}

// If a process dies while it deletes a stream, another one continues.
func TestInterruptedDeletion(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(*subject) error{
		"trim of another stream":     func(s *subject) error { _, err := s.client.Stream("other").Trim(t.Context()); return err },
		"deletion of another stream": func(s *subject) error { return s.client.Stream("other").Delete(t.Context()) },
		"deletion of the same":       func(s *subject) error { return s.orders.Delete(t.Context()) },
		"creation of the same": func(s *subject) error {
			_, err := s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 3})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSubject(t, redisstore.Options{})
			s.createProgress(t)
			if _, err := s.client.EnsureStream(t.Context(), "other", &rheo.StreamConfig{MaxEvents: 1}); err != nil {
				t.Fatal(err)
			}
			record := s.do(t, "hget", s.prefix+":streams", "orders").(string)
			s.do(t, "hset", s.prefix+":streams", "orders", strings.Replace(record, "{", `{"deletion":"12345",`, 1))
			s.do(t, "hset", s.prefix+":deletions", "orders", 1)
			s = openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix})
			if _, err := s.orders.Info(t.Context()); !errors.Is(err, rheo.ErrNotFound) {
				t.Errorf("the stream still exists: %v", err)
			}
			if err := next(s); err != nil {
				t.Fatal(err)
			}
			if name == "creation of the same" {
				info, err := s.orders.Info(t.Context())
				if err != nil || info.Events != 0 || info.Config.Partitions != 3 {
					t.Errorf("%+v, %v", info, err)
				}
				return
			}
			s.checkOnlyMarks(t, "{orders")
			if n := s.do(t, "hexists", s.prefix+":streams", "orders"); n != int64(0) {
				t.Error("the record of the stream still exists")
			}
		})
	}
}

// If a process dies while it deletes a group, the group does not exist, and a new one with its name is new.
func TestInterruptedDeletionOfGroup(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createProgress(t)
	groups := s.prefix + ":{orders}:groups"
	record := s.do(t, "hget", groups, "g").(string)
	s.do(t, "hset", groups, "g", strings.Replace(record, "{", `{"deletion":"12345",`, 1))
	s = openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix})
	if _, err := s.orders.Group("g").Info(t.Context()); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("the group still exists: %v", err)
	}
	s.createStream(t, "orders", 1, "g")
	if got := sequencesOf(s.fetchEvents(t, "g", 20)); !slices.Equal(got, sequencesBetween(1, 10)) {
		t.Errorf("the new group gets %v", got)
	}
}

// A process that has used a group notices that another process has deleted it.
func TestOtherProcessDeletesGroup(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	held := s.createProgress(t)
	other := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix})
	calls := s.calls(t.Context(), held)
	calls["dead letters"] = func() error { _, err := s.DeadLetters(t.Context(), "orders", "g", nil, 10); return err }
	calls["discard"] = func() error {
		ranges := map[int][]store.Range{0: {{From: 1, To: 1}}}
		_, err := s.Repair(t.Context(), store.RepairRequest{Stream: "orders", Group: "g", Action: store.Discard, Ranges: ranges})
		return err
	}
	for name, call := range calls {
		if slices.Contains([]string{"stream info", "append", "read", "query"}, name) {
			continue
		}
		if err := other.orders.Group("g").Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := call(); !errors.Is(err, rheo.ErrNotFound) || !strings.Contains(err.Error(), "group does not exist") {
			t.Errorf("%s: %v", name, err)
		}
		other.createStream(t, "orders", 1, "g")
		s.fetchEvents(t, "g", 1)
	}
}

// If a stream is deleted and created again, other processes still get hints.
func TestHintsFromNewStream(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := openSubject(t, newClient(t, testservers.OwnRedis(t).URL()), redisstore.Options{})
	other := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix, WithoutBlockingReads: true})
	s.createProgress(t)
	hints, stop := s.Notify("orders")
	defer stop()
	await.Until(t, "a connection waits in a blocking read", func() bool {
		return strings.Contains(s.do(t, "client", "list").(string), "cmd=xread ")
	})
	for len(hints) > 0 {
		<-hints
	}
	if err := other.orders.Delete(t.Context()); err != nil {
		t.Fatal(err)
	}
	other.createStream(t, "orders", 1)
	other.appendEvents(t, rheo.Event{})
	awaitHint(t, "an append to the new stream", hints)
}
