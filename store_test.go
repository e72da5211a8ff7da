package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// opaqueWrapper hides the optional interfaces of its store.
type opaqueWrapper struct{ rheo.Store }

// openWrapper lets Rheo find the optional interfaces of its store.
type openWrapper struct{ rheo.Store }

func (w openWrapper) Unwrap() rheo.Store { return w.Store }

// orderingWrapper has one of the abilities itself.
type orderingWrapper struct{ openWrapper }

var errOrderingIsFixed = fmt.Errorf("%w: the ordering is fixed", rheo.ErrRefused)

func (orderingWrapper) SetOrdering(context.Context, string, string, rheo.Ordering) error {
	return errOrderingIsFixed
}

// emptyWrapper wraps nothing that it wants to show.
type emptyWrapper struct{ rheo.Store }

func (emptyWrapper) Unwrap() rheo.Store { return nil }

// memoryTx is a transaction that, like those of our stores, accepts only its own kind of store.
type memoryTx struct{}

func (memoryTx) Bind(s rheo.Store) (rheo.Store, error) {
	if _, ok := s.(*memstore.Store); !ok {
		return nil, fmt.Errorf("%w: %T is no memory store", rheo.ErrUnsupported, s)
	}
	return s, nil
}

func TestWrappedStoreKeepsItsAbilities(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		store          rheo.Store
		want, ordering error
	}{
		"one wrapper":     {store: openWrapper{memstore.New(nil)}},
		"two wrappers":    {store: openWrapper{openWrapper{memstore.New(nil)}}},
		"its own ability": {store: openWrapper{orderingWrapper{openWrapper{memstore.New(nil)}}}, ordering: errOrderingIsFixed},
		"without Unwrap":  {openWrapper{opaqueWrapper{memstore.New(nil)}}, rheo.ErrUnsupported, rheo.ErrUnsupported},
		"Unwrap is nil":   {emptyWrapper{memstore.New(nil)}, rheo.ErrUnsupported, rheo.ErrUnsupported},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			stream, err := rheo.New(tt.store, nil).EnsureStream(ctx, "orders", nil)
			if err != nil {
				t.Fatal(err)
			}
			group, err := stream.EnsureGroup(ctx, "billing", nil)
			if err != nil {
				t.Fatal(err)
			}
			later := rheo.ScheduledEvent{Event: rheo.Event{Type: "reminder"}, At: time.Now().Add(time.Hour)}
			if _, err := stream.Schedule(ctx, later); !errors.Is(err, tt.want) {
				t.Errorf("Schedule returns %v, want %v", err, tt.want)
			}
			if err := stream.AppendTx(ctx, memoryTx{}, rheo.Event{Type: "paid"}); !errors.Is(err, tt.want) {
				t.Errorf("AppendTx returns %v, want %v", err, tt.want)
			}
			if err := group.SetOrdering(ctx, rheo.OrderingKey); !errors.Is(err, tt.ordering) {
				t.Errorf("SetOrdering returns %v, want %v", err, tt.ordering)
			}
		})
	}
}
