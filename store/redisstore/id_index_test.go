package redisstore_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/redisstore"
)

// Whatever is appended, erased or trimmed, and however much time passes, an ID is a duplicate exactly as long as its
// event is in the log. Redis keeps nothing about the other IDs.
func TestIDsLastAsLongAsTheirEvents(t *testing.T) {
	t.Parallel()
	for seed := range uint64(tier.Pick(3, 9, 60)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			clock := newTestClock()
			s := newSubject(t, redisstore.Options{Clock: clock})
			windowed := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix, Clock: clock, IdempotencyWindow: time.Hour})
			s.createStream(t, "orders", 1, "g")
			ids := newIDSource(seed, clock)
			ids.mixed = []int{0, 5, 50}[seed%3]
			inLog := make(map[string]int64)
			last := int64(0)
			appendBatch := func(to *subject, batch []rheo.Event) {
				stored, _ := to.appendDirectly(t, batch...)
				for i, e := range stored {
					id := batch[i].ID
					if inLog[id] == 0 {
						last++
						inLog[id] = last
					}
					if e.Sequence != inLog[id] {
						t.Fatalf("%s has sequence %d, want %d", id, e.Sequence, inLog[id])
					}
				}
			}
			trim := func(through int64) {
				s.trim(t, through)
				maps.DeleteFunc(inLog, func(_ string, sequence int64) bool { return sequence <= through })
				for _, id := range s.redis.HKeys(t.Context(), s.key("ids")).Val() {
					if inLog[id] == 0 {
						t.Fatalf("the index still has %s after a trim through %d", id, through)
					}
				}
			}
			for range 300 {
				switch step := ids.IntN(100); {
				case step < 5:
					clock.advance(time.Duration(ids.IntN(100)) * time.Hour)
				case step < 9:
					trim(ids.Int64N(last + 1))
				case step < 14 && last > 0:
					first := 1 + ids.Int64N(last)
					if _, err := s.Erase(t.Context(), eraseRequest(first, min(first+3, last))); err != nil {
						t.Fatal(err)
					}
				case step < 16:
					s.fetchEvents(t, "g", 3) // trims retain these events, but must free their IDs
				case step < 26: // a process with a window may forget IDs, so it gets only new ones
					appendBatch(windowed, slices.DeleteFunc(ids.newBatch(), func(e rheo.Event) bool { return inLog[e.ID] > 0 }))
				default:
					appendBatch(s, ids.newBatch())
				}
			}
			for _, id := range slices.Sorted(maps.Keys(inLog)) {
				appendBatch(s, []rheo.Event{{ID: id}})
			}
			trim(last)
			if n := s.do(t, "exists", s.key("ids"), s.key("late"), s.key("erased:ids")); n != int64(0) {
				t.Errorf("%v keys with IDs are left beside an empty log", n)
			}
		})
	}
}

func newInvoices(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].ID = fmt.Sprint("invoice-", i)
	}
	return events
}

// appendAndForget leaves events whose IDs Redis has forgotten, as an earlier release did after two days.
func (s *subject) appendAndForget(t *testing.T, events ...rheo.Event) {
	t.Helper()
	windowed := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix, IdempotencyWindow: time.Hour})
	windowed.createStream(t, "orders", 1)
	windowed.appendDirectly(t, events...)
	s.do(t, "del", s.key("ids:0"), s.key("ids:1"), s.key("late"))
}

func TestForgottenIDsAreIndexedInSteps(t *testing.T) {
	t.Parallel()
	const events = 2500
	invoices := newInvoices(events)
	last := invoices[events-1]
	for name, use := range map[string]func(*testing.T, *subject){
		"EnsureStream": func(t *testing.T, s *subject) { t.Helper(); s.createStream(t, "orders", 1) },
		"Append":       func(t *testing.T, s *subject) { t.Helper(); s.appendDirectly(t, last) },
		"AppendDue": func(t *testing.T, s *subject) {
			t.Helper()
			if _, err := s.orders.Schedule(t.Context(), rheo.ScheduledEvent{At: time.Unix(1, 0), Event: last}); err != nil {
				t.Fatal(err)
			}
			if _, err := s.orders.AppendDue(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSubject(t, redisstore.Options{})
			s.appendAndForget(t, invoices...)
			indexed := int64(0)
			use(t, s.openHooked(t, &testClock{now: time.Now()}, func() error {
				now := s.redis.HLen(t.Context(), s.key("ids")).Val()
				if now-indexed > 1000 {
					t.Errorf("one script has indexed %d events", now-indexed)
				}
				indexed = now
				return nil
			}))
			if indexed != events {
				t.Errorf("%d of %d IDs are indexed", indexed, events)
			}
			s.checkLength(t, "afterwards", events)
		})
	}
}

// A forgotten late batch must not look like a new one, which would be appended without a lookup.
func TestForgottenLateBatch(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	id := func(n int) rheo.Event { return rheo.Event{ID: fmt.Sprintf("019b6f00-0000-7000-8000-%012x", n)} }
	s.appendAndForget(t, id(10), id(50))
	s.appendAndForget(t, id(20), id(30))
	if _, duplicates := s.appendDirectly(t, id(20), id(30)); duplicates != 2 {
		t.Errorf("%d duplicates, want 2", duplicates)
	}
}

// If an ID was stored twice after its window, it is a duplicate until both events are gone.
func TestIDThatIsTwiceInTheLog(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	for range 2 {
		s.appendAndForget(t, rheo.Event{ID: "twice"})
	}
	for trimmed, want := range []bool{true, true, false} {
		s.trim(t, int64(trimmed))
		if got := s.isDuplicate(t, "twice"); got != want {
			t.Errorf("after %d events were trimmed, the ID is a duplicate: %v", trimmed, got)
		}
	}
}

// A tool without the program's window must find all events, but must not spend the memory that the window saves.
func TestLookupBuildsNoIndex(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	s.appendDirectly(t, rheo.Event{ID: "indexed"})
	countFound := func(ids ...string) int {
		found, err := s.FindIDs(t.Context(), "orders", map[int][]string{0: ids})
		if err != nil {
			t.Fatal(err)
		}
		return len(found)
	}
	if n := countFound("indexed", "unknown"); n != 1 || s.Capabilities().ForgetsIDs {
		t.Errorf("found %d events in a complete index; %+v", n, s.Capabilities())
	}
	s.appendAndForget(t, rheo.Event{ID: "forgotten"})
	windowed := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix, IdempotencyWindow: time.Hour})
	windowed.appendDirectly(t, rheo.Event{ID: "recent"})
	if !windowed.isDuplicate(t, "indexed") || !windowed.Capabilities().ForgetsIDs {
		t.Errorf("a process with a window ignores the index, or claims to forget nothing: %+v", windowed.Capabilities())
	}
	if n := countFound("indexed", "forgotten", "recent"); n != 2 || !s.Capabilities().ForgetsIDs {
		t.Errorf("found %d events in an incomplete index; %+v", n, s.Capabilities())
	}
	if n := s.do(t, "hlen", s.key("ids")); n != int64(1) {
		t.Errorf("the index has %v IDs, want 1", n)
	}
}

func TestIDIndexHasNoExpiryAndEndsWithItsStream(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	s.isDuplicate(t, "a")
	if ttl := s.do(t, "pttl", s.key("ids")); ttl != int64(-1) {
		t.Errorf("PTTL is %v, want -1", ttl)
	}
	if err := s.orders.Delete(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.checkOnlyMarks(t, "{orders")

	s.do(t, "hset", s.key("ids"), "a", 1) // as if Redis had lost all other keys
	s.createStream(t, "orders", 1)
	if s.isDuplicate(t, "a") {
		t.Error("a new stream has inherited an ID")
	}
}

func TestTrimReadsLargeEventsInSteps(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const events = 120
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	for _, e := range newInvoices(events) {
		e.Payload = rheo.JSON(strings.Repeat("x", 100_000))
		s.appendDirectly(t, e)
	}
	left := int64(events)
	removed := s.openHooked(t, newTestClock(), func() error {
		now := s.redis.XLen(t.Context(), s.key("log")).Val()
		if left-now > 50 {
			t.Errorf("one script has read %d large events", left-now)
		}
		left = now
		return nil
	}).trim(t, events)
	if ids := s.do(t, "hlen", s.key("ids")); removed != events || ids != int64(0) {
		t.Errorf("removed %d events, and left %v IDs", removed, ids)
	}
}

// Consumers and retention are what frees a full server, so they must start even if the index can't be completed.
func TestIncompleteIndexOnAFullServer(t *testing.T) {
	t.Parallel()
	s := openSubject(t, newClient(t, testservers.OwnRedis(t).URL()), redisstore.Options{})
	invoices := newInvoices(10)
	s.appendAndForget(t, invoices...)
	s.do(t, "config", "set", "maxmemory", "1")
	s.createStream(t, "orders", 1)
	if _, err := s.orders.Append(t.Context(), invoices...); !errors.Is(err, rheo.ErrUnavailable) {
		t.Errorf("append: %v", err)
	}
	s.do(t, "config", "set", "maxmemory", "0")
	if _, duplicates := s.appendDirectly(t, invoices...); duplicates != len(invoices) {
		t.Errorf("%d duplicates", duplicates)
	}
	s.do(t, "config", "set", "maxmemory", "1")
	if removed := s.trim(t, 10); removed != 10 || s.do(t, "exists", s.key("ids")) != int64(0) {
		t.Errorf("removed %d events, or not their IDs", removed)
	}
}
