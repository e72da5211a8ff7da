package storeparts_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A transaction may have acknowledged any of these events, and a store looks only for the ones that Earlier lists.
func TestEarlierListsEachEventOutsideTheRequest(t *testing.T) {
	t.Parallel()
	d := fetchEvents(ledger.New(0), 1, 6)
	r := store.SettleRequest{Stream: "s", Group: "g"}
	for _, i := range []int{1, 2, 5} {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d[i].Lease, Outcome: store.Acknowledge, After: d[i-1].Sequence})
	}
	var sequences []int64
	for _, ref := range storeparts.NewSettle(r, group, now).Earlier(1) {
		sequences = append(sequences, ref.Sequence)
	}
	if want := []int64{1, 5}; !slices.Equal(sequences, want) {
		t.Errorf("got %v, want %v", sequences, want)
	}
}

func TestPlacesIncludeEventsThatAreDueAtUntil(t *testing.T) {
	t.Parallel()
	_, before := storeparts.PlacesOf(store.ScheduledRequest{Until: now})
	for late, want := range map[time.Duration]bool{-time.Microsecond: true, 0: true, time.Microsecond: false} {
		if got := storeparts.ScheduledPlace(now.Add(late), "v") < before; got != want {
			t.Errorf("an event that is due %v after Until is selected: %t", late, got)
		}
	}
}
