package guides

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

type Refund struct {
	OrderID string `json:"order_id"`
}

var (
	Placed   = rheo.NewType[Order]("order.placed")
	Refunded = rheo.NewType[Refund]("order.refunded")
)

func publishPlaced(ctx context.Context, orders *rheo.Stream, order Order) error {
	placed := Placed.New(order.Customer, order)
	placed.ID = order.ID + "/placed"
	_, err := orders.Append(ctx, placed)
	return err
}

func refundOrder(_ context.Context, _ *rheo.Delivery, refund Refund) error {
	log.Printf("refund %s", refund.OrderID)
	return nil
}

func TestRoute(t *testing.T) {
	orders := newOrders(t)
	must(t, publishPlaced(t.Context(), orders, Order{ID: "o-1", Customer: "alice", Total: -1}))
	must(t, appendPatiently(t.Context(), orders, Refunded.New("alice", Refund{OrderID: "o-1"})))

	handler := rheo.Route(Placed.Handle(billOrder), Refunded.Handle(refundOrder))

	expect(t, rheotest.Consume(t, newGroup(t, orders, "billing"), handler), "[reject: the total is negative acknowledge]")
	expect(t, rheotest.Handle(t, handler, rheo.Event{Type: "order.viewed"}), `retry: no handler for events of type "order.viewed": run a version that handles it, or retire it with rheo.Ignore`)
}

func TestTypedEvents(t *testing.T) {
	handler := rheo.Route(Placed.Handle(billOrder))
	if result := rheotest.Handle(t, handler, Placed.New("alice", Order{Total: 12})); result.Err != nil {
		t.Error(result)
	}

	orders := rheotest.New(t, "orders").Stream("orders")
	if err := publishPlaced(t.Context(), orders, Order{ID: "o-1", Total: 12}); err != nil {
		t.Fatal(err)
	}
	if placed := rheotest.Payloads(t, orders, Placed); len(placed) != 1 || placed[0].Total != 12 {
		t.Errorf("got %v", placed)
	}
}

type OrderV2 struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
}

func toV2(old Order) (OrderV2, error) {
	return OrderV2{ID: old.ID, Customer: old.Customer, Cents: 100 * old.Total}, nil
}

var PlacedV2 = rheo.NewType[OrderV2]("order.placed.v2", rheo.Upgrade(Placed, toV2))

func checkOrders(ctx context.Context, orders *rheo.Stream) error {
	report, err := PlacedV2.Check(ctx, orders)
	if err != nil {
		return err
	}
	if !report.OK() {
		return fmt.Errorf("do not deploy: %s", report)
	}
	return nil
}

func TestCheckBeforeADeploy(t *testing.T) {
	orders := newOrders(t, 12, 7)
	must(t, checkOrders(t.Context(), orders))

	renamed, err := rheo.NewType[OrderV2]("order.placed").Check(t.Context(), orders)
	must(t, err)
	expect(t, renamed, "events checked: 2\n"+`order.placed loses the field "total" (count 2, for example "o-1/placed")`)
}

func writeInvoiceRow(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, order OrderV2) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO invoices (order_id, cents) VALUES (?, ?)", order.ID, order.Cents)
	return err
}

func TestTypeInATransaction(t *testing.T) {
	db, client := openShop(t, "orders")
	_, err := db.ExecContext(t.Context(), "CREATE TABLE invoices (order_id, cents)")
	must(t, err)
	orders := client.Stream("orders")
	must(t, appendPatiently(t.Context(), orders, Placed.New("alice", Order{Total: 12}), PlacedV2.New("alice", OrderV2{Cents: 34})))

	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	handler := rheo.Route(PlacedV2.Handle(rheo.InTx(txs, writeInvoiceRow)))

	expect(t, rheotest.Consume(t, newGroup(t, orders, "billing"), handler), "[acknowledge acknowledge]")
	var cents int
	must(t, db.QueryRowContext(t.Context(), "SELECT sum(cents) FROM invoices").Scan(&cents))
	expect(t, cents, "1234")
}
