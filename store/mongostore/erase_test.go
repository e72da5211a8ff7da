package mongostore_test

import (
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// A change that ends after it has written its ledger leaves pages of dead letters that no ledger names.
func TestLeftPagesLoseTheirErrorTexts(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1, "g")
	ids := make([]string, 600) // more dead letters than fit into a ledger's document
	for i := range ids {
		ids[i] = fmt.Sprintf("e%03d", i)
	}
	s.append(t, "orders", eventsFor(0, ids...)...)
	var rejections []store.Settlement
	for i, d := range s.fetch(t, "orders") {
		rejections = append(rejections, store.Settlement{Lease: d.Lease, Outcome: store.Reject, Reason: fmt.Sprint("reason ", i)})
	}
	if err := s.trySettle(t.Context(), "orders", rejections...); err != nil {
		t.Fatal(err)
	}
	leavePage := func(sequence int64) {
		t.Helper()
		s.proxy.setFate(func(command string) fate {
			if command == "delete" {
				return loseRequest
			}
			return pass
		})
		defer s.proxy.setFate(nil)
		r := store.RepairRequest{Stream: "orders", Group: "g", Action: store.Discard, Ranges: map[int][]store.Range{0: {{From: sequence, To: sequence}}}}
		if _, err := s.Repair(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}

	leavePage(1)
	first := bson.M{"dead.reason": "reason 0"}
	s.expectDocuments(t, "dead_letters", first, 1)
	if _, err := s.Erase(t.Context(), store.EraseRequest{Stream: "orders", Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}}}); err != nil {
		t.Fatal(err)
	}
	s.expectDocuments(t, "dead_letters", first, 0)
	if letters, err := s.DeadLetters(t.Context(), "orders", "g", nil, store.MaxBatch); err != nil || len(letters) != 599 {
		t.Errorf("%d dead letters are left, want 599: %v", len(letters), err)
	}

	leavePage(600)
	if err := s.DeleteGroup(t.Context(), "orders", "g"); err != nil {
		t.Fatal(err)
	}
	s.expectDocuments(t, "dead_letters", bson.M{}, 0)
}

// Each group has a left page for each range of the erasure.
func TestLeftPagesOfEachGroupAndRangeAreErased(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1, "g", "other")
	s.append(t, "orders", eventsFor(0, "a", "b", "c")...)
	var ledgers []string
	noError(t, s.collection("ledgers").Distinct(t.Context(), "_id", bson.M{}).Decode(&ledgers))
	for _, id := range ledgers {
		for sequence := 1; sequence <= 3; sequence++ {
			page := bson.M{"ledger": id, "dead": bson.A{bson.M{"from": sequence, "to": sequence, "reason": "no card"}}}
			_, err := s.collection("dead_letters").InsertOne(t.Context(), page)
			noError(t, err)
		}
	}
	noError(t, s.tryErase(t.Context(), "orders", 1, 3))
	s.expectDocuments(t, "dead_letters", bson.M{"dead.from": bson.M{"$ne": 2}}, 0)
	s.expectDocuments(t, "dead_letters", bson.M{}, 2)
}

// Processes were killed right after they had recorded their erasures.
func TestEveryRecordedErasureIsFinished(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1)
	s.append(t, "orders", eventsFor(0, "a", "b", "c", "d", "e")...)
	record := func(sequence int64) {
		t.Helper()
		ranges := rheo.JSON(map[int][]store.Range{0: {{From: sequence, To: sequence}}})
		_, err := s.collection("streams").UpdateMany(t.Context(), bson.M{}, bson.M{"$push": bson.M{"erasures": string(ranges)}})
		noError(t, err)
	}
	record(1)
	record(2)
	noError(t, s.tryErase(t.Context(), "orders", 3))
	expectIDs(t, "events after Erase", s.readIDs(t, "orders"), []string{"d", "e"})
	record(4)
	noError(t, s.Confirm(t.Context(), "orders"))
	expectIDs(t, "events after Confirm", s.readIDs(t, "orders"), []string{"e"})
}
