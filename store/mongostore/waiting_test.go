package mongostore_test

import (
	"context"
	"strconv"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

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

// prepareParking lets so many events fail that the next fetch moves them to rows.
func prepareParking(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	const n = 70
	s.create(t, stream, 1, "g")
	events := eventsFor(0, make([]string, n)...)
	for i := range events {
		events[i].ID, events[i].Key = strconv.Itoa(i), strconv.Itoa(i%2)
	}
	s.append(t, stream, events...)
	var failures []store.Settlement
	for _, d := range s.fetch(t, stream) {
		failures = append(failures, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: leaseDuration})
	}
	if err := s.trySettle(t.Context(), stream, failures...); err != nil {
		t.Fatal(err)
	}
	s.append(t, stream, eventsFor(0, "healthy")...)
	run = func(ctx context.Context) error {
		_, err := s.tryFetch(ctx, stream, 1)
		return err
	}
	return run, func() {
		var ledger struct {
			ID string `bson:"_id"`
		}
		if err := s.collection("ledgers").FindOne(t.Context(), bson.M{"stream": stream}).Decode(&ledger); err != nil {
			t.Fatal(err)
		}
		s.expectDocuments(t, "waiting", bson.M{"ledger": ledger.ID, "set": bson.M{"$gt": 0}}, n)
	}
}
