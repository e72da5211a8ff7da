package mongostore_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// The events of a large call are staged in batches, which share a document.

func numberIDs(prefix string, n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprint(prefix, i)
	}
	return ids
}

func TestLargeTransactionFitsASmallCache(t *testing.T) {
	t.Parallel()
	s := newProcessAt(t, newProxyTo(t, testservers.OwnMongoSet(t, 1)[0].URL()), nil, mongostore.Options{Prefix: newPrefix()})
	runAdmin(t, s.database.Client(), bson.D{{Key: "setParameter", Value: 1}, {Key: "wiredTigerEngineRuntimeConfig", Value: "cache_size=256M"}})
	s.create(t, "s", 1)
	tx := beginTransaction(t, s.database.Client())
	const calls, perCall = 6, 5000
	for call := range calls {
		events := eventsFor(0, numberIDs(fmt.Sprint(call, "/"), perCall)...)
		for i := range events {
			events[i].Key = fmt.Sprint("article-", i)
			events[i].Payload = rheo.JSON(strings.Repeat("x", 200))
		}
		noError(t, s.appendIn(t.Context(), tx, events...))
	}
	noError(t, tx.Commit())
	s.expectDocuments(t, "scheduled", bson.M{}, calls*perCall/storeparts.MaxMovedEvents)
	s.expectEnds(t, calls*perCall)
}

func TestBatchesKeepOrderAndIDs(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	many := numberIDs("a", storeparts.MaxMovedEvents+20)
	tx := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), tx, eventsFor(0, "before")...))
	noError(t, s.appendIn(t.Context(), tx, append(eventsFor(0, many...), eventsFor(1, "a0")...)...))
	noError(t, s.appendIn(t.Context(), tx, eventsFor(0, "a7", "after")...))
	noError(t, tx.Commit())
	s.expectDocuments(t, "scheduled", bson.M{}, 4)

	changed := eventsFor(0, "a510")[0]
	changed.Type = "other"
	expectError(t, s.appendIn(t.Context(), beginTransaction(t, s.database.Client()), changed), rheo.ErrConflict, "type differs")
	s.append(t, "s", eventsFor(0, "plain")...)
	s.expectLog(t, "s", 0, slices.Concat([]string{"before"}, many, []string{"after", "plain"})...)
	s.expectLog(t, "s", 1, "a0")
	s.expectDocuments(t, "scheduled", bson.M{}, 0)
}

func TestTransactionsThatRepeatALargeCallConflict(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	events := eventsFor(0, numberIDs("e", 20)...)
	noError(t, s.appendIn(t.Context(), beginTransaction(t, s.database.Client()), events...))
	err := s.appendIn(t.Context(), beginTransaction(t, s.database.Client()), events...)
	if !isTransient(err) {
		t.Errorf("the second call has returned %v, want a write conflict", err)
	}
}

// Batches that start with different events don't conflict, so the mover meets the same IDs in two transactions and in the log.
func TestBatchLosesOnlyTheEventsWhoseIDsAreTaken(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	var dropped []string
	s.OnDrop(func(_ context.Context, e store.DroppedEvent) { dropped = append(dropped, e.ID+" "+e.Type) })
	ids := numberIDs("e", 20)
	first := beginTransaction(t, s.database.Client())
	second := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), first, eventsFor(0, ids...)...))
	events := eventsFor(0, append([]string{"last"}, ids...)...)
	events[10].Type = "second"
	noError(t, s.appendIn(t.Context(), second, events...))
	plain := eventsFor(0, "e0")
	plain[0].Type = "plain"
	s.append(t, "s", plain...)
	noError(t, first.Commit())
	noError(t, second.Commit())
	s.expectLog(t, "s", 0, append(ids, "last")...)
	expectIDs(t, "dropped events", dropped, []string{"e0 ", "e0 ", "e9 second"})
}

func TestBatchOfLargeEventsIsSplit(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const partitions = 12
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", partitions)
	var events []rheo.Event
	for p := range partitions {
		events = append(events, eventsFor(p, "a")...)
		events[p].Payload = rheo.JSON(strings.Repeat("x", 3<<19))
	}
	s.commit(t, events...)
	s.expectEnds(t, slices.Repeat([]int64{1}, partitions)...)
}

func TestMoverDownloadsFewBatchesInVain(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const batches = 20
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, numberIDs("e", batches*storeparts.MaxMovedEvents)...)...)
	downloaded := 0
	s.proxy.watchReplies(func(reply bson.Raw) {
		list, _ := reply.Lookup("cursor", "firstBatch").ArrayOK()
		documents, _ := list.Values()
		for _, d := range documents {
			if !d.Document().Lookup("batch").IsZero() {
				downloaded++
			}
		}
	})
	noError(t, s.tryMove(t.Context()))
	s.proxy.watchReplies(nil)
	if downloaded < batches || downloaded > 2*batches {
		t.Errorf("the mover has downloaded %d batches to move %d", downloaded, batches)
	}
}
