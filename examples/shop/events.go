package main

import (
	"context"
	"fmt"
	"io"

	"github.com/rheo-go/rheo"
)

// OrderName names an order. Two tenants may use the same ID.
type OrderName struct {
	Tenant string `json:"tenant"`
	ID     string `json:"id"`
}

// key is the key of all events in the stream orders. The events of one order stay in order, and an order that fails holds up no other.
func (n OrderName) key() string { return n.Tenant + "/" + n.ID }

// Order is the payload of [Placed].
type Order struct {
	OrderName
	Cents int64 `json:"cents"`
}

// OrderV1 is how the first version of the shop has published its orders. The stream still has them.
type OrderV1 struct {
	OrderName
	Euros int64 `json:"euros"`
}

func upgradeOrder(old OrderV1) (Order, error) {
	return Order{OrderName: old.OrderName, Cents: 100 * old.Euros}, nil
}

// Decision says what has become of an order.
type Decision struct {
	OrderName
	State string `json:"state"`
}

// The events of the stream orders, and the one of the stream receipts.
var (
	PlacedV1       = rheo.NewType[OrderV1]("order.placed")
	Placed         = rheo.NewType[Order]("order.placed.v2", rheo.Upgrade(PlacedV1, upgradeOrder))
	Paid           = rheo.NewType[OrderName]("order.paid")
	DeadlinePassed = rheo.NewType[OrderName]("order.deadline_passed")
	Decided        = rheo.NewType[Decision]("order.decided")

	ReceiptDue = rheo.NewType[OrderName]("receipt.due")
)

// checkStoredOrders returns an error if a rebuild or a replay could not read every order.
func checkStoredOrders(ctx context.Context, orders *rheo.Stream, out io.Writer) error {
	report, err := Placed.Check(ctx, orders)
	if err != nil {
		return err
	}
	if !report.OK() {
		return fmt.Errorf("do not deploy: %s", report)
	}
	fmt.Fprintln(out, report)
	return nil
}
