package guides

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func publishOrder(ctx context.Context, orders *rheo.Stream, order Order) error {
	_, err := orders.Append(ctx, rheo.Event{
		ID:      order.ID + "/placed",
		Type:    "order.placed",
		Key:     order.Customer,
		Payload: rheo.JSON(order),
	})
	return err
}

func appendPatiently(ctx context.Context, stream *rheo.Stream, events ...rheo.Event) error {
	for {
		withIDs, err := stream.Append(ctx, events...)
		if !errors.Is(err, rheo.ErrUnavailable) && !errors.Is(err, rheo.ErrAmbiguous) {
			return err
		}
		events = withIDs // so that none of them is stored twice
		select {
		case <-ctx.Done():
			return err
		case <-time.After(time.Second):
		}
	}
}

func TestPublishTwice(t *testing.T) {
	orders := newOrders(t)
	for range 2 {
		must(t, publishOrder(t.Context(), orders, Order{ID: "o-1"}))
	}
	expect(t, listIDs(t, orders), "[o-1/placed]")
}

// shakyStore cannot be reached at first. Then it stores an append and loses the reply. Then it works.
type shakyStore struct {
	rheo.Store
	lookups, appends int
}

func (s *shakyStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	s.lookups++
	if s.lookups == 1 {
		return nil, rheo.ErrUnavailable
	}
	return s.Store.Streams(ctx, names...)
}

func (s *shakyStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	stored, duplicates, err := s.Store.Append(ctx, r, events)
	s.appends++
	if s.appends == 1 {
		return nil, 0, rheo.ErrAmbiguous
	}
	return stored, duplicates, err
}

func TestAppendPatiently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shaky := &shakyStore{Store: memstore.New(nil)}
		orders, err := rheo.New(shaky, nil).EnsureStream(t.Context(), "orders", nil)
		must(t, err)
		must(t, appendPatiently(t.Context(), orders, rheo.Event{Type: "order.placed"}))
		rheotest.RequireAppended(t, orders, rheo.Filter{})
		expect(t, shaky.appends, "2")
	})
}
