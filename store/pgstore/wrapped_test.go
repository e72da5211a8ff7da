package pgstore_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
)

type storeWrapper struct{ rheo.Store }

func (w storeWrapper) Unwrap() rheo.Store { return w.Store }

func TestTransactorOnAWrappedStore(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 1)
	ctx, stop := context.WithTimeout(t.Context(), patience)
	defer stop()
	handle := e.newHandler(func(*pgxpool.Config) {})
	group := rheo.New(storeWrapper{e.store}, nil).Stream("orders").Group("g")
	consumer := rheo.NewConsumer(group, func(ctx context.Context, d *rheo.Delivery) error {
		defer stop()
		err := handle(ctx, d)
		if err != nil {
			t.Error(err)
		}
		return err
	}, nil)
	if err := consumer.Run(ctx); err != nil {
		t.Fatal(err)
	}
	e.check(t, 1)
}
