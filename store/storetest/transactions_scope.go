package storetest

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A store may finish the work of a transaction some time after the commit. These cases cover what happens meanwhile in
// other partitions and streams.
func transactionScopeCases() []testCase {
	return addNeed(transactions, []testCase{
		{name: "a commit acknowledges only its own events", run: commitAmongBystanders},
		{name: "a committed ID is a duplicate only in its own partition and stream", run: committedIDIsLocal},
		{name: "committed events outlast the deletion of another stream", run: commitOutlastsOtherStream},
		{name: "an append comes after a backlog of large committed events", isLarge: true, run: largeBacklogInOrder},
		{name: "a committed acknowledgement outlasts an erasure in another partition", run: commitOutlastsOtherErasure},
	})
}

// keyIn returns a key that belongs to the partition.
func (s *subject) keyIn(partition int) string {
	s.Helper()
	for i := 0; ; i++ {
		key := fmt.Sprint("key ", i)
		found, err := s.stream.PartitionOf(s.Context(), key)
		s.noError(err)
		if found == partition {
			return key
		}
	}
}

func committedIDIsLocal(s *subject) {
	other := s.siblingStream("other")
	other.createStream(2)
	s.createStream(2)
	first, second := s.keyIn(0), s.keyIn(1)
	other.appendEvents(rheo.Event{ID: "other stream", Key: second})
	s.appendEvents(rheo.Event{ID: "logged", Key: first})
	s.commitEvents(rheo.Event{ID: "committed", Key: first})
	for _, id := range []string{"committed", "logged", "other stream"} {
		s.commitEvents(rheo.Event{ID: id, Key: second})
	}
	equalList(s, "partition 0", idsOf(s.readPartition(0)), []string{"logged", "committed"})
	equalList(s, "partition 1", idsOf(s.readPartition(1)), []string{"committed", "logged", "other stream"})

	// One transaction appends the same ID to both partitions of both streams, each time with a different payload.
	tx := s.beginTx()
	for _, stream := range []*subject{s, other} {
		for partition := range 2 {
			payload := rheo.JSON(fmt.Sprint(stream.stream.Name(), partition))
			stream.appendDirectlyTx(tx, rheo.Event{ID: "same", Partition: partition, Payload: payload})
		}
	}
	s.noError(tx.Commit())
	equalList(s, "events", s.allIDs(), []string{"logged", "committed", "same", "committed", "logged", "other stream", "same"})
	equalList(s, "events of the other stream", other.allIDs(), []string{"same", "other stream", "same"})
}

func commitOutlastsOtherStream(s *subject) {
	other := s.siblingStream("other")
	other.createStream(1)
	s.createStream(1)
	other.commitEvents(newEvent("deleted"))
	s.commitEvents(newEvent("stays"))
	s.noError(other.stream.Delete(s.Context()))
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"stays"})
}

// The backlog has few events, but more bytes than one batch. The payloads are random, because a store may count them
// after compression.
func largeBacklogInOrder(s *subject) {
	s.createStream(1)
	random := rand.NewChaCha8([32]byte{})
	content := make([]byte, storeparts.MaxMovedBytes/16)
	var want []string
	for i := range 10 {
		_, _ = random.Read(content) // never fails
		want = append(want, fmt.Sprint("large ", i))
		s.commitEvents(rheo.Event{ID: want[i], Payload: rheo.JSON(hex.EncodeToString(content))})
	}
	s.appendEvents(newEvent("last"))
	equalList(s, "log", idsOf(s.readPartition(0)), append(want, "last"))
}

// The process dies after its commit, so it never calls FinishTx.
func commitOutlastsOtherErasure(s *subject) {
	s.createStream(2, "g")
	d := s.fetchTwoOfEach()
	tx := s.beginTx()
	s.noError(errors.Join(s.settleTx(tx, store.Acknowledge, d["0-1"], d["1-2"])...))
	s.noError(tx.Commit())
	_, err := s.store.Erase(s.Context(), store.EraseRequest{Stream: s.stream.Name(), Ranges: map[int][]store.Range{
		0: {{From: 2, To: 2}}, 1: {{From: 1, To: 1}},
	}})
	s.noError(err)
	s.checkFinished("g")
	s.expireLeases()
	s.fetchAll("g")
}
