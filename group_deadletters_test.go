package rheo_test

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store/memstore"
)

// newDeadLetters returns a group that has given up on n events.
func newDeadLetters(t *testing.T, s rheo.Store, n int) *rheo.Group {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	stream, err := rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(t.Context(), "orders", nil)
	check(err)
	group, err := stream.EnsureGroup(t.Context(), "billing", nil)
	check(err)
	_, err = stream.Append(t.Context(), make([]rheo.Event, n)...)
	check(err)
	receiver := rheo.NewReceiver(group, nil)
	for n > 0 {
		deliveries, err := receiver.Receive(t.Context(), n)
		check(err)
		check(receiver.Settle(t.Context(), rheo.Reject(errors.New("no")), deliveries...))
		n -= len(deliveries)
	}
	check(receiver.Close())
	return group
}

func TestEraseLeavesOtherDeadLettersAlone(t *testing.T) {
	calls := faultstore.New(memstore.New(nil))
	stream := newDeadLetters(t, calls, 1000).Stream()
	if _, err := stream.Append(t.Context(), rheo.Event{Key: "ada"}); err != nil {
		t.Fatal(err)
	}
	erased, err := stream.EraseKeys(t.Context(), "ada")
	if reads := calls.Count(faultstore.DeadLetters); err != nil || erased != 1 || reads != 0 {
		t.Errorf("EraseKeys has erased %d events, read dead letters %d times, and returned %v", erased, reads, err)
	}
}
