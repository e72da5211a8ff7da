package storetest

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check that a batch stays contiguous in the log, that appends are idempotent by ID, and that an append
// with an expected sequence fails if another append got there first.

func appendCases() []testCase {
	return []testCase{
		{name: "a batch keeps its order with nothing in between", run: batchStaysTogether},
		{name: "after a failure the events that were not stored have no sequence", run: failedBatchNamesStored},
		{name: "a batch is stored in all partitions or in none", needs: []ability{atomicAppend}, run: batchIsAtomic},
		{name: "an empty batch stores nothing", run: emptyBatch},
		{name: "a batch can have 10000 events", run: largestBatch},
		{name: "an ID is stored once", run: idIsStoredOnce},
		{name: "an ID is remembered for as long as its event is in the log", run: idLastsAsLongAsEvent},
		{name: "an ID that only resembles a UUID is stored once", run: idsResembleUUID},
		{name: "an ID that occurs twice in a batch is stored once", run: idTwiceInBatch},
		{name: "of a batch with some duplicates the rest is stored", run: batchWithDuplicates},
		{name: "concurrent appends of one ID store one event", run: concurrentAppendsOfOneID},
		{name: "of concurrent appends of one ID with other content one succeeds", run: concurrentAppendsInConflict},
		{name: "an ID with other content is a conflict and stores nothing", run: idWithOtherContent},
		{name: "an ID with the same content in another notation is a duplicate", run: idWithSameContent},
		{name: "two streams can have the same ID", run: sameIDInTwoStreams},
		{name: "two partitions can have the same ID", run: sameIDInTwoPartitions},
		{name: "an append with the wrong expected sequence stores nothing", run: expectedSequence},
		{name: "each partition has its own expected sequence", run: expectedSequences},
		{name: "of concurrent appends that expect the same sequence one succeeds", run: oneExpectedAppendSucceeds},
		{name: "an append with an expected sequence can be repeated", run: expectedAppendRepeated},
		{name: "an append that expects a sequence for one key is refused after an event of that key", run: onlyKeyRefuses},
		{name: "an append that expects a sequence for one key passes other keys", run: onlyKeyPassesOthers},
		{name: "changes of a key conflict only with each other", run: keysConflictAlone},
		{name: "the key decides the partition, or else the ID", run: keyDecidesPartition},
		{name: "keys belong to the same partitions as in Erlang", isLarge: true, run: partitionsAsInErlang},
	}
}

// A store may parse the timestamp out of a UUIDv7, so each ID here differs from a valid UUID in a single character.
func idsResembleUUID(s *subject) {
	const uuid = "019b6f00-0000-7000-8000-000000000001"
	s.createStream(1)
	var want []string
	for _, at := range []int{0, 8, 14, len(uuid) - 1} {
		for _, character := range []string{"x", "F", "_"} {
			id := uuid[:at] + character + uuid[at+1:]
			want = append(want, id)
			for range 2 {
				_, err := s.stream.Append(s.Context(), newEvents(id)...)
				s.noError(err)
			}
		}
	}
	equalList(s, "log", idsOf(s.readPartition(0)), want)
}

func batchStaysTogether(s *subject) {
	s.createStream(1)
	const (
		writers = 6
		size    = 7
	)
	batches := s.scaleCount(20)
	s.runTogether(writers, func(i int) error {
		for b := range batches {
			ids := make([]string, size)
			for j := range ids {
				ids[j] = fmt.Sprintf("%d-%d-%d", i, b, j)
			}
			stored, err := s.stream.Append(s.Context(), newEvents(ids...)...)
			if err != nil {
				return err
			}
			for j, e := range stored {
				if e.ID != ids[j] || e.Sequence != stored[0].Sequence+int64(j) {
					return fmt.Errorf("event %d came back as %s with sequence %d, the first has %d", j, e.ID, e.Sequence, stored[0].Sequence)
				}
			}
		}
		return nil
	})
	log := idsOf(s.readPartition(0))
	equal(s, "events", len(log), writers*batches*size)
	for i := 0; i < len(log); i += size {
		batch := strings.TrimSuffix(log[i], "0")
		for j := range size {
			equal(s, "event within the batch", log[i+j], fmt.Sprint(batch, j))
		}
	}
}

// appendConflicting appends a batch that spans two partitions, with the wrong expected sequence for partition 1.
func (s *subject) appendConflicting() (batch, stored []rheo.Event) {
	s.Helper()
	batch = slices.Concat(eventsIn(0, "a1"), eventsIn(1, "b1"), eventsIn(0, "a2"), eventsIn(1, "b2"))
	stored, _, err := s.tryAppend(s.store, map[int]int64{0: 0, 1: 5}, batch...)
	s.checkError("an append that expects the wrong sequence", err, rheo.ErrConflict)
	return batch, stored
}

func failedBatchNamesStored(s *subject) {
	s.createStream(2)
	s.fillPartition(1, 1)
	batch, stored := s.appendConflicting()
	equalList(s, "partition in conflict", idsOf(s.readPartition(1)), []string{"1-1"})
	inLog := idsOf(s.readPartition(0))
	if len(inLog) > 0 {
		equalList(s, "partition without conflict", inLog, []string{"a1", "a2"})
		equal(s, "events returned", len(stored), len(batch))
	}
	for i, e := range stored {
		equal(s, "ID of a returned event", e.ID, batch[i].ID)
		if slices.Contains(inLog, e.ID) != (e.Sequence > 0) {
			s.Fatalf("event %s was returned with sequence %d, but the log has %v", e.ID, e.Sequence, inLog)
		}
	}
	_, duplicates := s.appendDirectly(batch...) // stores the rest
	equal(s, "duplicates", duplicates, len(inLog))
	equalList(s, "partition 0", idsOf(s.readPartition(0)), []string{"a1", "a2"})
	equalList(s, "partition 1", idsOf(s.readPartition(1)), []string{"1-1", "b1", "b2"})
}

func batchIsAtomic(s *subject) {
	s.createStream(2)
	s.fillPartition(1, 1)
	s.appendConflicting()
	equal(s, "events in the partition without conflict", len(s.readPartition(0)), 0)

	// A reader that sees a batch's event in partition 0 must also see its event in partition 1.
	n := s.scaleCount(50)
	s.runTogether(2, func(i int) error {
		for b := range n {
			if i == 0 {
				if _, _, err := s.tryAppend(s.store, nil, append(eventsIn(0, fmt.Sprint("x", b)), eventsIn(1, fmt.Sprint("y", b))...)...); err != nil {
					return err
				}
				continue
			}
			first, err := s.tryRead(s.store, 0, 0, store.MaxBatch)
			if err != nil {
				return err
			}
			second, err := s.tryRead(s.store, 1, 1, store.MaxBatch)
			if err != nil {
				return err
			}
			if len(second) < len(first) {
				return fmt.Errorf("partition 0 shows %d batches, and partition 1 only %d", len(first), len(second))
			}
		}
		return nil
	})
}

func emptyBatch(s *subject) {
	s.createStream(1)
	equal(s, "events returned", len(s.appendEvents()), 0)
	equal(s, "events", len(s.readPartition(0)), 0)
}

func largestBatch(s *subject) {
	s.createStream(1)
	batch := make([]rheo.Event, min(s.scaleCount(store.MaxBatch), store.MaxBatch))
	for i := range batch {
		batch[i] = newEvent(fmt.Sprint("e", i))
	}
	s.appendEvents(batch...)
	equalList(s, "log", idsOf(s.readPartition(0)), idsOf(batch))
}

func idIsStoredOnce(s *subject) {
	s.createStream(1)
	e := newEvent("e1")
	e.Type = "first"
	e.Metadata = map[string]string{"k": "v"}
	first, duplicates := s.appendDirectly(e)
	equal(s, "duplicates at first", duplicates, 0)
	s.appendEvents(newEvent("e2"))
	s.clock.Advance(leaseDuration)
	repeated := e
	repeated.Metadata = map[string]string{"k": "other"}
	again, duplicates := s.appendDirectly(repeated)
	equal(s, "duplicates", duplicates, 1)
	for _, e := range []rheo.Event{again[0], s.appendEvents(repeated)[0]} {
		equal(s, "sequence", e.Sequence, first[0].Sequence)
		equal(s, "type", e.Type, "first")
		equal(s, "metadata", e.Metadata["k"], "v")
		equal(s, "timestamp", e.Timestamp, first[0].Timestamp)
		s.checkJSON(e.Payload, `{"id":"e1"}`)
	}
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e1", "e2"})
	equal(s, "type in the log", s.readPartition(0)[0].Type, "first")
}

// A store may treat UUIDv7s differently by their order, so the test has ascending ones, a batch that was overtaken, and
// a single one that was overtaken.
func idLastsAsLongAsEvent(s *subject) {
	const day = 24 * time.Hour
	s.createStream(1)
	var batches [][]rheo.Event
	for _, pause := range []time.Duration{3 * day, 400 * day, 3 * day} {
		ms := s.clock.Now().UnixMilli()
		uuid := func(n int) string { return fmt.Sprintf("%08x-%04x-7000-8000-%012x", ms>>16, ms&0xffff, n) }
		for _, ids := range [][]string{{uuid(10), uuid(50)}, {uuid(20), uuid(30)}, {uuid(40)}, {fmt.Sprint("invoice-", ms)}} {
			stored, _ := s.appendDirectly(eventsIn(0, ids...)...)
			batches = append(batches, stored)
		}
		s.clock.Advance(pause)
	}
	log := idsOf(s.readPartition(0))
	for _, batch := range batches {
		again, duplicates := s.appendDirectly(eventsIn(0, idsOf(batch)...)...)
		equal(s, "duplicates of "+batch[0].ID, duplicates, len(batch))
		equal(s, "sequence of "+batch[0].ID, again[0].Sequence, batch[0].Sequence)
	}
	equalList(s, "log", idsOf(s.readPartition(0)), log)
}

func idTwiceInBatch(s *subject) {
	s.createStream(1)
	twin := newEvent("e1")
	twin.Metadata = map[string]string{"twin": "yes"}
	stored, duplicates := s.appendDirectly(newEvent("e1"), twin, newEvent("e2"), newEvent("e2"), newEvent("e3"))
	var sequences []int64
	for i := range stored {
		sequences = append(sequences, stored[i].Sequence)
	}
	equalList(s, "sequences", sequences, []int64{1, 1, 2, 2, 3})
	equal(s, "duplicates", duplicates, 2)
	equal(s, "type of the twin", stored[1].Type, "")
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e1", "e2", "e3"})
}

func batchWithDuplicates(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvents("b", "d")...)
	stored, duplicates := s.appendDirectly(newEvents("a", "b", "c", "d", "e")...)
	var got []string
	for _, e := range stored {
		got = append(got, fmt.Sprint(e.ID, " ", e.Sequence))
	}
	equalList(s, "events returned", got, []string{"a 3", "b 1", "c 4", "d 2", "e 5"})
	equal(s, "duplicates", duplicates, 2)
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"b", "d", "a", "c", "e"})
}

// Every caller must get back the event that was stored, whoever won the race.
func concurrentAppendsOfOneID(s *subject) {
	s.createStream(1)
	const callers = 8
	rounds := s.scaleCount(20)
	var mu sync.Mutex
	returned := make(map[string][]rheo.Event)
	added := make(map[string]int)
	s.runTogether(callers, func(i int) error {
		for r := range rounds {
			e := rheo.Event{ID: fmt.Sprint("e", r), Payload: []byte(strconv.Itoa(r)), Metadata: map[string]string{"caller": strconv.Itoa(i)}}
			stored, duplicates, err := s.tryAppend(s.store, nil, e, rheo.Event{ID: fmt.Sprintf("own-%d-%d", i, r)})
			if err != nil {
				return err
			}
			mu.Lock()
			returned[e.ID] = append(returned[e.ID], stored[0])
			added[e.ID] += 1 - duplicates
			mu.Unlock()
		}
		return nil
	})
	log := s.readPartition(0)
	equal(s, "events", len(log), rounds+rounds*callers)
	for _, e := range log {
		for _, r := range returned[e.ID] {
			equal(s, "sequence of "+e.ID, r.Sequence, e.Sequence)
			equal(s, "caller of "+e.ID, r.Metadata["caller"], e.Metadata["caller"])
		}
		if len(returned[e.ID]) > 0 {
			equal(s, "appends that counted "+e.ID+" as new", added[e.ID], 1)
		}
	}
}

// The callers that lose the race get ErrConflict, which must not make unrelated concurrent appends fail.
func concurrentAppendsInConflict(s *subject) {
	s.createStream(1)
	const callers = 8
	rounds := s.scaleCount(20)
	var mu sync.Mutex
	successes := make(map[string]string) // payload by ID
	s.runTogether(callers, func(i int) error {
		for r := range rounds {
			e := rheo.Event{ID: fmt.Sprint("e", r), Payload: []byte(strconv.Itoa(i))}
			_, _, err := s.tryAppend(s.store, nil, e)
			if err != nil && !errors.Is(err, rheo.ErrConflict) {
				return err
			}
			mu.Lock()
			if err == nil {
				successes[e.ID] += string(e.Payload)
			}
			mu.Unlock()
			if _, _, err := s.tryAppend(s.store, nil, rheo.Event{ID: fmt.Sprintf("own-%d-%d", i, r)}); err != nil {
				return err
			}
		}
		return nil
	})
	log := s.readPartition(0)
	equal(s, "events", len(log), rounds+rounds*callers)
	for _, e := range log {
		if caller, shared := successes[e.ID]; shared {
			s.checkJSON(e.Payload, caller) // a second successful caller would have added its digit
		}
	}
}

func idWithOtherContent(s *subject) {
	s.createStream(1)
	first := rheo.Event{ID: "e", Type: "placed", Key: "alice", Payload: []byte(`{"total":1}`)}
	s.appendEvents(first)
	for name, change := range map[string]func(*rheo.Event){
		"key":     func(e *rheo.Event) { e.Key = "bob" },
		"type":    func(e *rheo.Event) { e.Type = "cancelled" },
		"payload": func(e *rheo.Event) { e.Payload = []byte(`{"total":2}`) },
	} {
		other := first
		change(&other)
		_, _, err := s.tryAppend(s.store, nil, newEvent("before "+name), other, newEvent("after "+name))
		s.checkError("another "+name, err, rheo.ErrConflict)
	}
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e"})
	_, err := s.stream.Append(s.Context(), newEvent("twice"), rheo.Event{ID: "twice", Payload: []byte("2")})
	s.checkError("two contents in one append", err, rheo.ErrConflict)
	s.appendEvents(first) // the original can still be repeated
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e"})
}

// Rheo fills in the timestamp and the metadata, so both may differ when a program repeats an append.
func idWithSameContent(s *subject) {
	s.createStream(1)
	s.appendEvents(rheo.Event{ID: "e", Payload: []byte(`{"a": 1, "b": "A"}`), Timestamp: s.clock.Now(), Metadata: map[string]string{"trace": "1"}})
	_, duplicates := s.appendDirectly(rheo.Event{
		ID: "e", Payload: []byte(`{"b":"\u0041","a":1.0}`), Timestamp: s.clock.Now().Add(time.Hour), Metadata: map[string]string{"trace": "2"},
	})
	equal(s, "duplicates", duplicates, 1)
}

func sameIDInTwoStreams(s *subject) {
	s.createStream(1)
	other, err := s.client.EnsureStream(s.Context(), "other", nil)
	s.noError(err)
	s.appendEvents(newEvents("e0", "e1")...)
	stored, err := other.Append(s.Context(), newEvent("e1"))
	s.noError(err)
	equal(s, "stream", stored[0].Stream, "other")
	equal(s, "sequence", stored[0].Sequence, 1)
}

func sameIDInTwoPartitions(s *subject) {
	s.createStream(2)
	stored, duplicates := s.appendDirectly(append(eventsIn(0, "e1"), eventsIn(1, "e1")...)...)
	equal(s, "duplicates", duplicates, 0)
	for p, e := range stored {
		equal(s, "partition", e.Partition, p)
		equal(s, "sequence", e.Sequence, 1)
	}
}

func (s *subject) appendExpecting(expected map[int]int64, events ...rheo.Event) error {
	_, _, err := s.tryAppend(s.store, expected, events...)
	return err
}

func expectedSequence(s *subject) {
	s.createStream(1)
	s.noError(s.appendExpecting(map[int]int64{0: 0}, newEvents("e1", "e2")...))
	for _, wrong := range []int64{0, 1, 3, 1 << 60} {
		s.checkError(fmt.Sprint("expecting ", wrong), s.appendExpecting(map[int]int64{0: wrong}, newEvent("e3")), rheo.ErrConflict)
	}
	s.checkError("a batch with a duplicate", s.appendExpecting(map[int]int64{0: 1}, newEvents("e2", "e3")...), rheo.ErrConflict)
	equal(s, "events", len(s.readPartition(0)), 2)
	s.noError(s.appendExpecting(map[int]int64{0: 2}, newEvent("e3")))
	s.noError(s.appendExpecting(nil, newEvent("e4")))
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e1", "e2", "e3", "e4"})
}

func expectedSequences(s *subject) {
	s.createStream(3)
	s.fillPartition(1, 2)
	s.noError(s.appendExpecting(map[int]int64{0: 0, 1: 2}, slices.Concat(eventsIn(0, "a"), eventsIn(1, "b"), eventsIn(2, "c"))...))
	s.checkError("one of two partitions", s.appendExpecting(map[int]int64{1: 2}, eventsIn(1, "d")...), rheo.ErrConflict)
	s.noError(s.appendExpecting(map[int]int64{0: 1}, append(eventsIn(0, "e"), eventsIn(1, "f")...)...))
	equalList(s, "partition 0", idsOf(s.readPartition(0)), []string{"a", "e"})
	equalList(s, "partition 1", idsOf(s.readPartition(1)), []string{"1-1", "1-2", "b", "f"})
	equalList(s, "partition 2", idsOf(s.readPartition(2)), []string{"c"})
}

func oneExpectedAppendSucceeds(s *subject) {
	s.createStream(1)
	length := int64(s.scaleCount(60))
	var successes atomic.Int64
	s.runTogether(8, func(i int) error {
		for expected := int64(0); expected < length; {
			stored, _, err := s.tryAppend(s.store, map[int]int64{0: expected}, newEvent(fmt.Sprintf("%d-%d", i, expected)))
			switch {
			case err == nil && stored[0].Sequence == expected+1:
				successes.Add(1)
				expected++
			case err == nil:
				return fmt.Errorf("an append that expected %d got sequence %d", expected, stored[0].Sequence)
			case errors.Is(err, rheo.ErrConflict):
				info, err := s.stream.Info(s.Context())
				if err != nil {
					return err
				}
				expected = info.Last[0]
			default:
				return err
			}
		}
		return nil
	})
	equal(s, "successful appends", successes.Load(), length)
	equal(s, "events", len(s.readPartition(0)), int(length))
}

func expectedAppendRepeated(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvent("e1"))
	batch := newEvents("e2", "e3")
	s.noError(s.appendExpecting(map[int]int64{0: 1}, batch...))
	s.appendEvents(newEvent("e4"))
	stored, duplicates, err := s.tryAppend(s.store, map[int]int64{0: 1}, batch...)
	s.noError(err)
	equal(s, "duplicates", duplicates, 2)
	for i, e := range stored {
		equal(s, "sequence", e.Sequence, int64(i+2))
	}
	equal(s, "events", len(s.readPartition(0)), 4)
}

// The writers use optimistic concurrency to increment a few counters, one per key, that share a partition.
func keysConflictAlone(s *subject) {
	const keys = 4
	s.createStream(1)
	writers := s.scaleCount(8)
	countTo := func(key string, wanted int) error {
		for n, last := 0, int64(0); n < wanted; {
			events, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{Keys: []string{key}}, nil))
			if err != nil {
				return err
			}
			n = len(events)
			if n > 0 {
				last = events[n-1].Sequence
			}
			next := rheo.Event{Payload: rheo.JSON(n + 1)}
			if _, err := s.stream.AppendExpecting(s.Context(), key, last, next); err != nil && !errors.Is(err, rheo.ErrConflict) {
				return err
			}
		}
		return nil
	}
	s.runTogether(writers, func(i int) error { return countTo(fmt.Sprint("key ", i%keys), 5) })
	for key := range min(writers, keys) {
		name := fmt.Sprint("key ", key)
		events, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{Keys: []string{name}}, nil))
		s.noError(err)
		for i, e := range events {
			equal(s, "payload of "+name, string(e.Payload), strconv.Itoa(i+1))
		}
	}

	// An event with a different key must not cause a conflict.
	first, err := s.stream.AppendExpecting(s.Context(), "alone", 0, newEvent("a1"))
	s.noError(err)
	s.appendEvents(rheo.Event{Key: "key 0"})
	second, err := s.stream.AppendExpecting(s.Context(), "alone", first[0].Sequence, newEvent("a2"))
	s.noError(err)
	again, err := s.stream.AppendExpecting(s.Context(), "alone", first[0].Sequence, newEvent("a2"))
	s.noError(err)
	equal(s, "sequence of a repeated append", again[0].Sequence, second[0].Sequence)
	_, err = s.stream.AppendExpecting(s.Context(), "alone", first[0].Sequence, newEvent("a3"))
	s.checkError("an append after an old event", err, rheo.ErrConflict)
}
