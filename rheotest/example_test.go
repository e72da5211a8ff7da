package rheotest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

// exampleT stands for the *testing.T of your test, which an example does not have.
type exampleT struct{ testing.TB }

func (exampleT) Helper()                           {}
func (exampleT) Context() context.Context          { return context.Background() }
func (exampleT) Output() io.Writer                 { return io.Discard }
func (exampleT) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }

func ExampleHandle() {
	var t exampleT
	bill := rheo.HandleJSON(func(_ context.Context, _ *rheo.Delivery, total int) error {
		if total < 0 {
			return rheo.Reject(errors.New("the total is negative"))
		}
		return nil
	})
	fmt.Println(rheotest.Handle(t, bill, rheo.Event{Payload: rheo.JSON(12)}))
	fmt.Println(rheotest.Handle(t, bill, rheo.Event{Payload: rheo.JSON(-1)}))
	// Output:
	// acknowledge
	// reject: the total is negative
}

// Inside synctest.Test, the delay could be hours.
func ExampleConsume() {
	var t exampleT
	orders := rheotest.New(t, "orders").Stream("orders")
	billing, err := orders.EnsureGroup(t.Context(), "billing", nil)
	if err != nil {
		t.Fatalf("create the group: %v", err)
	}
	if _, err := orders.Append(t.Context(), rheo.Event{Type: "order.placed"}); err != nil {
		t.Fatalf("append: %v", err)
	}
	results := rheotest.Consume(t, billing, func(_ context.Context, d *rheo.Delivery) error {
		if d.Attempt < 3 {
			return rheo.RetryAfter(time.Millisecond, errors.New("the card service is down"))
		}
		return nil
	})
	for _, result := range results {
		fmt.Println(result.Attempt, result)
	}
	// Output:
	// 1 retry after 1ms: the card service is down
	// 2 retry after 1ms: the card service is down
	// 3 acknowledge
}

func ExampleRequireAppended() {
	var t exampleT
	invoices := rheotest.New(t, "invoices").Stream("invoices")
	writeInvoice := func(ctx context.Context, d *rheo.Delivery) error {
		_, err := invoices.Append(ctx, rheo.Event{Type: "invoice.written", Key: d.Key})
		return err
	}
	rheotest.Handle(t, writeInvoice, rheo.Event{Type: "order.placed", Key: "alice"})
	invoice := rheotest.RequireAppended(t, invoices, rheo.Filter{Types: []string{"invoice.written"}})
	fmt.Println(invoice.Key)
	// Output: alice
}
