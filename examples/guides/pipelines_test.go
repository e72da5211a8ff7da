package guides

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

type Invoice struct {
	OrderID string
	Total   int
}

func publishInvoice(invoices *rheo.Stream) rheo.Handler {
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, order Order) error {
		written := rheo.Event{
			ID:      d.ID + "/invoice",
			Type:    "invoice.written",
			Key:     d.Key,
			Payload: rheo.JSON(Invoice{OrderID: order.ID, Total: order.Total}),
		}
		_, err := invoices.Append(ctx, written.CausedBy(d.Event))
		return err
	})
}

func TestStepNamesItsCause(t *testing.T) {
	invoices := rheotest.New(t, "invoices").Stream("invoices")
	consumeAndReplay(t, newGroup(t, newOrders(t, 12), "billing"), publishInvoice(invoices), func() {
		expect(t, rheotest.RequireAppended(t, invoices, rheo.Filter{}).Metadata["causation_id"], "o-1/placed")
	})
}
