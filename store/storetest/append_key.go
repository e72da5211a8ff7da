package storetest

import (
	"errors"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover conditional appends that conflict only with new events of the same key; see
// [store.AppendRequest].OnlyKey.

// tryAppendForKey appends an event to partition 0, provided that its key has no event after the sequence seen.
func (s *subject) tryAppendForKey(key, id string, seen int64) (sequence int64, err error) {
	r := store.AppendRequest{Stream: s.stream.Name(), Expected: map[int]int64{0: seen}, OnlyKey: key}
	e := rheo.Event{Stream: r.Stream, ID: id, Key: key, Timestamp: s.clock.Now(), Payload: []byte("null")}
	stored, _, err := s.store.Append(s.Context(), r, []rheo.Event{e})
	if err != nil {
		return 0, err
	}
	return stored[0].Sequence, nil
}

// appendAroundAlice appends 250 events, of which only the 240th has the key "alice". The other keys are near misses.
func (s *subject) appendAroundAlice() {
	events := make([]rheo.Event, 250)
	for i := range events {
		events[i].Key = []string{"alic", "alice2", "Alice", ""}[i%4]
	}
	events[239].Key = "alice"
	s.appendEvents(events...)
}

func onlyKeyRefuses(s *subject) {
	s.createStream(1)
	s.appendAroundAlice()
	for _, seen := range []int64{0, 239, 251} {
		_, err := s.tryAppendForKey("alice", "late", seen)
		s.checkError(fmt.Sprint("an append that has seen ", seen), err, rheo.ErrConflict)
		equal(s, "the error is ErrOtherLast", errors.Is(err, store.ErrOtherLast), true)
	}
	const writers = 8
	s.runTogether(writers, func(i int) error {
		_, err := s.tryAppendForKey("bob", fmt.Sprint("bob ", i), 250)
		if errors.Is(err, store.ErrOtherLast) {
			return nil
		}
		return err
	})
	equal(s, "events after concurrent appends for one key", len(s.readPartition(0)), 251)
}

func onlyKeyPassesOthers(s *subject) {
	s.createStream(1)
	s.appendEvents(rheo.Event{Key: "bob"})
	if _, err := s.tryAppendForKey("carol", "carol", 0); errors.Is(err, store.ErrOtherLast) {
		s.Skipf("the store ignores AppendRequest.OnlyKey")
	}
	s.appendAroundAlice()
	sequence, err := s.tryAppendForKey("alice", "alice", 242)
	s.noError(err)
	equal(s, "sequence", sequence, 253)
	const writers = 8
	s.runTogether(writers, func(i int) error {
		_, err := s.tryAppendForKey(fmt.Sprint("key ", i), fmt.Sprint("key ", i), 0)
		return err
	})
	equal(s, "events", len(s.readPartition(0)), 253+writers)
}
