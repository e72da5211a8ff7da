package mongostore_test

import (
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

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
