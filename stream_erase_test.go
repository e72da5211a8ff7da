package rheo_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

type pendingCounter struct {
	rheo.Store
	listed int
}

func (s *pendingCounter) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	page, err := s.Store.Pending(ctx, r)
	s.listed += len(page)
	return page, err
}

// In each partition many events wait, and the first one only because the group still needs it.
func TestEraseListsOnlyTrimmedWaitingEvents(t *testing.T) {
	const partitions, waiting = 2, 3000
	ctx, s := t.Context(), &pendingCounter{Store: memstore.New(nil)}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	stream, err := rheo.New(s, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: partitions})
	check(err)
	_, err = stream.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	check(err)
	events := make([]rheo.Event, waiting)
	events[0].Key, events[waiting-1].Key = "ada", "ada"
	for p := range partitions {
		_, err = stream.AppendTo(ctx, p, events...)
		check(err)
	}
	deliveries, _, err := s.Fetch(ctx, store.FetchRequest{Stream: "orders", Group: "billing", Max: partitions * waiting, LeaseDuration: time.Hour})
	check(err)
	retries := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		retries[i] = store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour}
	}
	results, err := s.Settle(ctx, store.SettleRequest{Stream: "orders", Group: "billing", Settlements: retries})
	check(errors.Join(append(results, err)...))
	_, err = s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{1, 1}, Limit: partitions})
	check(err)

	erased, err := stream.EraseKeys(ctx, "ada")
	if erased != 2*partitions || err != nil || s.listed >= waiting {
		t.Errorf("erased %d events and listed %d, %v", erased, s.listed, err)
	}
}
