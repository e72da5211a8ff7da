package mongostore_test

import (
	"fmt"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/rowstest"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

func TestWaitingRows(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	// A writer has ended before it wrote its ledger, and the group is gone.
	if _, err := s.collection("waiting").InsertOne(t.Context(), bson.M{"_id": 1, "set": 0, "ledger": "gone/0", "version": 1}); err != nil {
		t.Fatal(err)
	}
	rowstest.Run(t, s.Store, func() int64 {
		n, err := s.collection("waiting").CountDocuments(t.Context(), bson.M{"set": bson.M{"$gt": 0}})
		if err != nil {
			t.Fatal(err)
		}
		return n
	})
	s.expectDocuments(t, "waiting", bson.M{}, 0)
}

// Every key has a backlog, so most lanes have to be read one by one, and they don't fit into one pipeline.
func TestManyLongLanesKeepTheirOrder(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const keys, rounds = 120, 8
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	noError(t, s.EnsureGroup(t.Context(), "s", "g", rheo.GroupConfig{Ordering: rheo.OrderingKey}, []int64{0}))
	for round := range rounds {
		var events []rheo.Event
		for key := range keys {
			e := eventsFor(0, fmt.Sprint(round, "-", key))[0]
			e.Key = fmt.Sprint("key ", key)
			events = append(events, e)
		}
		s.append(t, "s", events...)
		var retries []store.Settlement
		for _, d := range s.newStore(t).fetch(t, "s") { // a new store has no cached rows
			if round > 0 {
				t.Fatalf("event %s has overtaken the retry of its key", d.ID)
			}
			retries = append(retries, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "down"})
		}
		noError(t, s.trySettle(t.Context(), "s", retries...))
	}
	s.expectAllAgain(t, "s", keys*rounds)
}
