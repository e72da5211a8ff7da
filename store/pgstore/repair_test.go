package pgstore_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// The time of a redrive must grow with the number of dead letters, not with its square: that would take minutes here.
func TestRedriveManyDeadLetters(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1, "g")
	const batches, size = 4, 5000
	for range batches {
		if _, err := orders.Append(t.Context(), numberedEvents(size)...); err != nil {
			t.Fatal(err)
		}
		if err := d.settle(t.Context(), store.Settlement{Outcome: store.Reject}, d.mustFetch(t, "orders", "g", size)...); err != nil {
			t.Fatal(err)
		}
	}
	letters, err := rheo.Collect(orders.Group("g").DeadLetters(t.Context(), rheo.Filter{}))
	if err != nil || len(letters) != batches*size {
		t.Fatalf("%d dead letters, %v; want %d", len(letters), err, batches*size)
	}
	var selected []rheo.DeadLetter
	for i := 0; i < len(letters) && len(selected) < 9000; i += 2 { // no two of them are neighbors
		selected = append(selected, letters[i])
	}
	for _, want := range []int{len(selected), 0} {
		if n, err := orders.Group("g").Redrive(t.Context(), selected...); err != nil || n != want {
			t.Errorf("redelivered %d events, %v; want %d", n, err, want)
		}
	}
}
