package guides

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

// placeAndBill contains the landing page's snippet, whose lines must stay short enough for a phone.
func placeAndBill(ctx context.Context, txs rheo.Transactor[pgx.Tx], orders *rheo.Stream, billing *rheo.Group, order Order) error {
	save := func(ctx context.Context, tx pgx.Tx, order Order) error {
		_, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1)", order.ID)
		return err
	}
	bill := func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, order Order) error {
		_, err := tx.Exec(ctx, "INSERT INTO invoices VALUES ($1, $2)", order.ID, order.Total)
		return err
	}

	// Commit the order and its event together.
	err := txs.Run(ctx, func(tx pgx.Tx) error {
		if err := save(ctx, tx, order); err != nil {
			return err
		}
		event := Placed.New(order.Customer, order)
		return orders.AppendTx(ctx, txs.Tx(tx), event)
	})
	if err != nil {
		return err
	}

	// Write its invoice once, even after a crash.
	handle := rheo.HandleJSON(rheo.InTx(txs, bill))
	worker := rheo.NewConsumer(billing, handle, nil)
	return worker.Run(ctx)
}

func TestLandingPage(t *testing.T) {
	client, pool := pgstoretest.New(t, testservers.Postgres(t).Database(t))
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	_, err := pool.Exec(ctx, "CREATE TABLE orders (id text); CREATE TABLE invoices (id text, due int)")
	must(t, err)
	orders, err := client.EnsureStream(ctx, "orders", nil)
	must(t, err)
	billing := newGroup(t, orders, "billing")
	running.Go(func() {
		defer stop()
		expect(t, placeAndBill(ctx, pgstore.NewTransactor(pool), orders, billing, Order{ID: "o-1", Customer: "alice", Total: 12}), "<nil>")
	})

	at := rheo.Beginning
	for _, err := range orders.Tail(ctx, rheo.Filter{}, &at) {
		must(t, err)
		break // the order has been placed
	}
	must(t, billing.WaitFor(ctx, rheo.End))
	var due int
	must(t, pool.QueryRow(ctx, "SELECT sum(due) FROM orders JOIN invoices USING (id)").Scan(&due))
	expect(t, due, "12")
}
