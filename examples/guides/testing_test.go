package guides

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

func TestNegativeTotal(t *testing.T) {
	event := rheo.Event{Payload: rheo.JSON(Order{Total: -1})}
	result := rheotest.Handle(t, rheo.HandleJSON(billOrder), event)
	if result.String() != "reject: the total is negative" {
		t.Errorf("got %q", result)
	}
}

func TestInvoiceIsPublishedOnce(t *testing.T) {
	invoices := rheotest.New(t, "invoices").Stream("invoices")
	placed := rheo.Event{ID: "o-1/placed", Key: "alice", Payload: rheo.JSON(Order{ID: "o-1", Total: 12})}
	for range 2 { // any event can be delivered twice
		if result := rheotest.Handle(t, publishInvoice(invoices), placed); result.Err != nil {
			t.Fatal(result)
		}
	}
	invoice := rheotest.RequireAppended(t, invoices, rheo.Filter{Types: []string{"invoice.written"}})
	if invoice.Key != "alice" {
		t.Errorf("the invoice is for %q", invoice.Key)
	}
}

func TestSixHoursOfOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders := rheotest.New(t, "orders").Stream("orders")
		billing, err := orders.EnsureGroup(t.Context(), "billing", nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := orders.Append(t.Context(), rheo.Event{Type: "order.placed"}); err != nil {
			t.Fatal(err)
		}
		end := time.Now().Add(6 * time.Hour)
		results := rheotest.Consume(t, billing, func(context.Context, *rheo.Delivery) error {
			if time.Now().Before(end) {
				return errors.New("the card service is down")
			}
			return nil
		})
		if last := results[len(results)-1]; last.String() != "acknowledge" {
			t.Errorf("attempt %d: %s", last.Attempt, last)
		}
	})
}

func testDatabaseURL(t *testing.T) string {
	t.Helper()
	return testservers.Postgres(t).Database(t)
}

func TestOutbox(t *testing.T) {
	t.Parallel()
	client, pool := pgstoretest.New(t, testDatabaseURL(t), "orders")
	if _, err := pool.Exec(t.Context(), "CREATE TABLE orders (id text); CREATE TABLE invoices (order_id text UNIQUE)"); err != nil {
		t.Fatal(err)
	}
	orders := client.Stream("orders")
	if err := placeOrder(t.Context(), pool, orders, Order{ID: "o-1", Customer: "alice"}); err != nil {
		t.Fatal(err)
	}
	placed := rheotest.RequireAppended(t, orders, rheo.Filter{})
	if result := rheotest.HandleIn(t, client, writeInvoice(pool), placed); result.Err != nil {
		t.Fatal(result)
	}
}
