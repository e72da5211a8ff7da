package redisstore_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// testClock is a clock that a test moves.
type testClock struct{ now time.Time }

func (c *testClock) Now() time.Time { return c.now }

func (c *testClock) advance(d time.Duration) { c.now = c.now.Add(d) }

func newTestClock() *testClock { return &testClock{now: time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)} }

// idSource makes random IDs of every kind that the append script distinguishes. It also repeats earlier ones.
type idSource struct {
	*rand.Rand
	clock *testClock
	past  []string
	mixed int // how many of 100 batches have IDs of all kinds
}

func newIDSource(seed uint64, clock *testClock) *idSource {
	return &idSource{Rand: rand.New(rand.NewPCG(seed, 1)), clock: clock} //nolint:gosec // the same seed must give the same IDs
}

func (s *idSource) newUUID(at time.Time) string {
	ms := at.UnixMilli()
	return fmt.Sprintf("%08x-%04x-7%03x-%04x-%012x", ms>>16, ms&0xffff, s.IntN(1<<12), 0x8000|s.IntN(1<<14), s.Uint64()>>16)
}

var similarToUUIDs = []string{
	"ffffffff-ffff-7fff-bfff-fffffffffffg", "FFFFFFFF-FFFF-7FFF-BFFF-FFFFFFFFFFFF", "00000000-0000-7000-800000000000000-0",
}

func (s *idSource) newID() string {
	s.clock.advance(time.Duration(s.IntN(3)) * time.Millisecond)
	now := s.clock.now
	switch k := s.IntN(40); {
	case k < 20:
		return s.newUUID(now)
	case k < 24: // late
		return s.newUUID(now.Add(-time.Duration(s.IntN(1000)) * time.Millisecond))
	case k < 26: // from a clock that is a little ahead
		return s.newUUID(now.Add(time.Duration(s.IntN(1000)) * time.Millisecond))
	case k < 28: // from a clock that is far ahead
		return s.newUUID(now.Add(time.Duration(s.IntN(100000)) * time.Millisecond))
	case k < 30:
		return similarToUUIDs[s.IntN(len(similarToUUIDs))]
	case k < 33:
		return fmt.Sprintf("%016x", s.Uint64())
	case len(s.past) > 0 && k < 36:
		return s.past[max(0, len(s.past)-1-s.IntN(30))]
	case len(s.past) > 0:
		return s.past[s.IntN(len(s.past))]
	default:
		return s.newUUID(now)
	}
}

// newBatch returns events whose IDs are of all kinds, or ascending UUIDv7s, or several earlier IDs in a row.
func (s *idSource) newBatch() []rheo.Event {
	ids := make([]string, 1+s.IntN(12))
	switch k := s.IntN(10); {
	case k < 2 && len(s.past) > len(ids):
		copy(ids, s.past[s.IntN(len(s.past)-len(ids)):])
	case s.IntN(100) < s.mixed:
		for i := range ids {
			ids[i] = s.newID()
		}
	default:
		s.clock.advance(15 * time.Millisecond)
		from := s.clock.now
		if k < 5 { // the whole batch is late, or a part of it
			from = from.Add(-time.Duration(s.IntN(60)) * time.Millisecond)
		}
		for i := range ids {
			ids[i] = s.newUUID(from.Add(time.Duration(s.IntN(10)) * time.Millisecond))
		}
		slices.Sort(ids)
		if k == 2 && len(s.past) > 0 {
			ids[s.IntN(len(ids))] = s.past[max(0, len(s.past)-1-s.IntN(30))]
			slices.Sort(ids)
		}
	}
	s.past = append(s.past, ids...)
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = rheo.Event{ID: id, Timestamp: s.clock.now.Add(time.Duration(s.IntN(4)/3) * -time.Second)}
	}
	return events
}

// Each event is stored once, and Rheo finds it again, for all kinds of IDs in every order.
func TestRepeatedIDs(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			clock := newTestClock()
			s := newSubject(t, redisstore.Options{Clock: clock})
			s.createStream(t, "orders", 1)
			ids := newIDSource(seed, clock)
			ids.mixed = []int{0, 1, 50}[seed%3]
			sequences := make(map[string]int64)
			for range 300 {
				batch := ids.newBatch()
				stored, duplicates := s.appendDirectly(t, batch...)
				repeated := 0
				for i, e := range stored {
					id := batch[i].ID
					if _, exists := sequences[id]; exists {
						repeated++
					} else {
						sequences[id] = int64(len(sequences) + 1)
					}
					if e.ID != id || e.Sequence != sequences[id] {
						t.Fatalf("%s is sequence %d with ID %q, want sequence %d", id, e.Sequence, e.ID, sequences[id])
					}
				}
				if duplicates != repeated {
					t.Fatalf("%d duplicates, want %d", duplicates, repeated)
				}
			}
			if n := s.do(t, "zcard", s.key("late")); ids.mixed == 0 && n == int64(0) {
				t.Error("there was no late batch, so the test has not covered them")
			}
			events, err := s.Read(t.Context(), store.ReadRequest{Stream: "orders", Limit: 10000})
			if err != nil || len(events) != len(sequences) {
				t.Fatalf("%d events, want %d; %v", len(events), len(sequences), err)
			}
		})
	}
}

// isDuplicate appends an event with this ID and reports whether the partition already had one.
func (s *subject) isDuplicate(t *testing.T, id string) bool {
	t.Helper()
	_, duplicates := s.appendDirectly(t, rheo.Event{ID: id})
	return duplicates == 1
}

// Ascending UUIDv7s need no memory besides the log, even if one came from a clock that is far ahead. Rheo also finds that one
// again, before and after its time has come.
func TestAscendingIDsAreOnlyInTheLog(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newSubject(t, redisstore.Options{Clock: clock})
	s.createStream(t, "orders", 1)
	ids := newIDSource(1, clock)
	checkHash := func(want int64) {
		t.Helper()
		if n := s.do(t, "hlen", s.key("ids")); n != want {
			t.Errorf("%v IDs are in a hash, want %d", n, want)
		}
	}
	ahead := ids.newUUID(clock.now.Add(time.Minute))
	s.isDuplicate(t, ahead)
	checkHash(1)
	var ascending []string
	for range 40 {
		clock.advance(time.Millisecond)
		ascending = append(ascending, ids.newUUID(clock.now))
		s.isDuplicate(t, ascending[len(ascending)-1])
	}
	checkHash(1)
	late := ids.newUUID(clock.now.Add(-20*time.Millisecond + time.Microsecond))
	if s.isDuplicate(t, late) {
		t.Error("a late ID counts as a duplicate")
	}
	checkHash(2)
	clock.advance(time.Minute)
	for _, id := range append(ascending, ahead, late) {
		if !s.isDuplicate(t, id) {
			t.Errorf("%s was stored twice", id)
		}
	}
	checkHash(2)
}

// The last event of a batch may be a duplicate. Then its timestamp must not become the latest of the log.
func TestDuplicateAtTheEndOfABatch(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	at := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	for _, batch := range [][]rheo.Event{
		{{ID: "b", Timestamp: at}},
		{{ID: "a", Timestamp: at.Add(time.Second)}, {ID: "b", Timestamp: at.Add(time.Hour)}},
		{{ID: "c", Timestamp: at.Add(2 * time.Second)}},
	} {
		s.appendEvents(t, batch...)
	}
	if latest := s.do(t, "hget", s.key("meta"), "latest"); latest != fmt.Sprint(at.Add(2*time.Second).UnixMicro()) {
		t.Errorf("the latest timestamp is %v", latest)
	}
}

// Redis keeps the IDs of a late batch together, if no other late ID lies between its first and its last.
func TestLateBatches(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newSubject(t, redisstore.Options{Clock: clock, IdempotencyWindow: time.Hour})
	s.createStream(t, "orders", 1)
	ids := newIDSource(1, clock)
	start := clock.now
	var all [][]rheo.Event
	// appendIDs appends a batch with IDs of these milliseconds. Then it checks the number of late batches, and of IDs in the hash.
	appendIDs := func(lateBatches, inHash int64, ms ...int) {
		t.Helper()
		batch := make([]rheo.Event, len(ms))
		for i := range ms {
			batch[i].ID = ids.newUUID(start.Add(time.Duration(ms[i]) * time.Millisecond))
		}
		if _, duplicates := s.appendDirectly(t, batch...); duplicates > 0 {
			t.Errorf("%v: %d IDs count as duplicates", ms, duplicates)
		}
		all = append(all, batch)
		if n := s.do(t, "zcard", s.key("late")); n != lateBatches {
			t.Errorf("%v: %v late batches, want %d", ms, n, lateBatches)
		}
		if n := s.do(t, "hlen", s.key("ids:0")); n != inHash {
			t.Errorf("%v: %v IDs in the hash, want %d", ms, n, inHash)
		}
	}
	clock.now = start.Add(time.Second)
	appendIDs(0, 0, 100, 200, 300, 400, 500, 600, 700, 800, 900)
	appendIDs(1, 0, -7300e3, -7299e3) // older than the window
	appendIDs(2, 0, 840, 860)
	appendIDs(3, 0, 820, 830)
	appendIDs(3, 2, 810, 825) // overlaps others from below
	appendIDs(3, 4, 855, 870) // and from above
	appendIDs(3, 6, 805, 895) // surrounds others
	appendIDs(3, 7, 890, 910) // one ID is the highest
	appendIDs(3, 7, 1000)
	appendIDs(4, 7, 950, 960)  // above all IDs in the hash, and late
	appendIDs(4, 8, 980)       // a single ID needs less memory in the hash
	appendIDs(4, 10, 970, 975) // below that one
	for _, batch := range all {
		if _, duplicates := s.appendDirectly(t, batch...); duplicates != len(batch) {
			t.Errorf("%d of %d events were stored twice: %v", len(batch)-duplicates, len(batch), batch)
		}
	}
	clock.now = start.Add(3 * time.Hour)
	appendIDs(4, 10, 3*3600e3-500)
	appendIDs(5, 10, 3*3600e3-800, 3*3600e3-700) // late batches outlast the window
	s.trim(t, 14)                                // ends inside the third late batch
	appendIDs(3, 10, 3*3600e3)
}

// The script compares events byte by byte. If the text differs but the JSON values are the same, Append needs a second run of the
// script.
func TestDuplicateInAnotherNotation(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	s.appendEvents(t, rheo.Event{ID: "b", Payload: []byte(`{"x":1,"y":2}`)}, rheo.Event{ID: "c"})
	same := rheo.Event{ID: "b", Payload: []byte(`{"y": 2, "x": 1.0}`)}
	stored, duplicates := s.appendDirectly(t, rheo.Event{ID: "a"}, same, rheo.Event{ID: "c"}, rheo.Event{ID: "d"})
	sequences := []int64{stored[0].Sequence, stored[1].Sequence, stored[2].Sequence, stored[3].Sequence}
	if duplicates != 2 || !slices.Equal(sequences, []int64{3, 1, 2, 4}) {
		t.Errorf("%d duplicates, sequences %v", duplicates, sequences)
	}
	events, err := s.Read(t.Context(), store.ReadRequest{Stream: "orders", Limit: 10})
	if err != nil || len(events) != 4 || string(events[0].Payload) != `{"x":1,"y":2}` {
		t.Errorf("%+v, %v", events, err)
	}
}
