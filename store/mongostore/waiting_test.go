package mongostore_test

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/internal/tests/rowstest"
	"github.com/rheo-go/rheo/internal/tests/tier"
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
