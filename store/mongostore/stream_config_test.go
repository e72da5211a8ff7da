package mongostore_test

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// An earlier release changes a stream only if the field config has the text that it would write itself.
func TestEarlierReleaseCanChangeAStream(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 2)
	orders, err := s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{MaxEvents: 5, Revision: 1})
	if err != nil {
		t.Fatal(err)
	}
	result, err := s.collection("streams").UpdateOne(t.Context(),
		bson.M{"_id": "orders", "config": `{"partitions":2,"max_events":5}`}, bson.M{"$set": bson.M{"config": `{"partitions":2,"max_events":7}`}})
	if err != nil || result.MatchedCount != 1 {
		t.Fatalf("the earlier release gets %+v, %v", result, err)
	}
	info, err := orders.Info(t.Context())
	if err != nil || info.Config != (rheo.StreamConfig{Partitions: 2, MaxEvents: 7}) || info.LastChange != nil {
		t.Errorf("afterwards the stream is %+v, %v", info, err)
	}
}
