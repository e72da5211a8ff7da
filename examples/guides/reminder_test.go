package guides

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

func remindToPay(ctx context.Context, txs rheo.Transactor[pgx.Tx], orders *rheo.Stream, order Order) error {
	return txs.Run(ctx, func(tx pgx.Tx) error {
		return orders.ScheduleTx(ctx, txs.Tx(tx), rheo.ScheduledEvent{
			At:    time.Now().Add(72 * time.Hour),
			Name:  "remind/" + order.ID,
			Event: rheo.Event{Type: "payment.overdue", Key: order.Customer, Payload: rheo.JSON(order)},
		})
	})
}

func TestOnlyUnpaidOrderIsOverdue(t *testing.T) {
	ctx := t.Context()
	client, pool := pgstoretest.New(t, testservers.Postgres(t).Database(t))
	txs := pgstore.NewTransactor(pool)
	orders, err := client.EnsureStream(ctx, "orders", nil)
	must(t, err)
	order := Order{ID: "o-1", Customer: "alice"}
	must(t, remindToPay(ctx, txs, orders, order))
	must(t, remindToPay(ctx, txs, orders, Order{ID: "o-2", Customer: "bob"}))
	must(t, txs.Run(ctx, func(tx pgx.Tx) error {
		_, err := orders.CancelTx(ctx, txs.Tx(tx), order.Customer, "remind/"+order.ID)
		return err
	}))
	expect(t, listIDs(t, orders), "[]")

	rheotest.Advance(t, client, 72*time.Hour)
	expect(t, len(listIDs(t, orders)), "1")
	rheotest.RequireAppended(t, orders, rheo.Filter{Keys: []string{"bob"}})
}
