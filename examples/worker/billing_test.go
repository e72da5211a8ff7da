package main

import (
	"os"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

var databaseURL = func(*testing.T) string { return os.Getenv("TEST_DATABASE_URL") }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRefundCancelsInvoice(t *testing.T) {
	ctx := t.Context()
	client, pool := pgstoretest.New(t, databaseURL(t), "orders")
	_, err := pool.Exec(ctx, schema)
	must(t, err)
	orders := client.Stream("orders")
	txs := pgstore.NewTransactor(pool)
	billing, err := newBilling(ctx, txs, orders)
	must(t, err)

	must(t, placeOrder(ctx, txs, orders, Order{ID: "o-1", Customer: "alice", Total: 12}))
	_, err = orders.Append(ctx, Refunded.New("alice", Refund{OrderID: "o-1"}))
	must(t, err)
	result, err := billing.Drain(ctx)
	must(t, err)
	if result.Failed > 0 {
		t.Fatal(result.LastError)
	}

	var due int
	must(t, pool.QueryRow(ctx, "SELECT due FROM invoices").Scan(&due))
	if due != 0 {
		t.Errorf("%d is still due", due)
	}
}

func TestNegativeTotalIsRejected(t *testing.T) {
	client, pool := pgstoretest.New(t, databaseURL(t))
	handler := rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(pool), writeInvoice))
	result := rheotest.HandleIn(t, client, handler, Placed.New("alice", Order{Total: -1}))
	if result.String() != "reject: the total is negative" {
		t.Errorf("got %q", result)
	}
}
