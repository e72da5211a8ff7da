package storetest

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// End, WaitFor, Tail and copies all rely on where a store says that a partition ends. A store may cache its bounds, but
// these cases check that no caller can tell.

// Replies overtake each other, so a process sees older bounds after newer ones although the database has lost nothing.
func endStaysBesideTrims(s *subject) {
	const (
		rounds  = 12
		readers = 5
	)
	s.createStream(1, "g")
	var confirmed atomic.Int64
	var isDone atomic.Bool
	write := func() error {
		defer isDone.Store(true)
		for sequence := int64(1); sequence <= rounds; sequence++ {
			if _, err := s.stream.Append(s.Context(), rheo.Event{}); err != nil {
				return err
			}
			confirmed.Store(sequence)
			trim := store.TrimRequest{Stream: s.stream.Name(), Through: []int64{sequence - 1}, Limit: math.MaxInt32}
			if _, err := s.store.Trim(s.Context(), trim); err != nil {
				return err
			}
		}
		return nil
	}
	s.runTogether(1+readers, func(i int) error {
		if i == readers {
			return write()
		}
		for !isDone.Load() {
			if err := s.tryCheckEnds(confirmed.Load()); err != nil {
				return err
			}
		}
		return nil
	})
}

// tryCheckEnds returns an error if any call says that partition 0 ends before the confirmed sequence.
func (s *subject) tryCheckEnds(confirmed int64) error {
	end, err := s.stream.ResolvePosition(s.Context(), rheo.End)
	if err != nil {
		return err
	}
	all, err := s.store.Streams(s.Context())
	if err != nil {
		return err
	}
	group, err := s.stream.Group("g").Info(s.Context())
	if err != nil {
		return err
	}
	if min(end[0], all[0].Last[0], group.Partitions[0].Last) < confirmed {
		return fmt.Errorf("after event %d was appended, End is %d, the list of streams says %d, and the group's info %d",
			confirmed, end[0], all[0].Last[0], group.Partitions[0].Last)
	}
	return nil
}

func boundsAfterRestore(s *subject) {
	s.createStream(2)
	s.fillPartition(0, 4)
	s.fillPartition(1, 3)
	s.trimAll(1, 0)
	restore := s.backUp()
	s.fillPartition(0, 10)
	s.trimAll(12, 0)
	restore()

	info := s.streamInfo()
	equalList(s, "first sequences", info.First, []int64{2, 1})
	equalList(s, "last sequences", info.Last, []int64{4, 3})
}

// The process has never asked where the partition ends, and its first page stops at the last event that it has seen.
func readPassesKnownEnd(s *subject) {
	s.createStream(1)
	for _, key := range []string{"alice", "bob", "carol", "dave"} {
		s.appendEvents(rheo.Event{ID: key, Key: key})
	}
	equal(s, "events erased", s.erase("bob"), 1)
	events, err := s.joinStore().Read(s.Context(), store.ReadRequest{Stream: s.stream.Name(), Limit: 3})
	s.noError(err)
	equalList(s, "events", idsOf(events), []string{"alice", "carol", "dave"})
}
