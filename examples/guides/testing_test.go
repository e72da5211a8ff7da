package guides

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func TestNegativeTotal(t *testing.T) {
	event := Placed.New("alice", Order{Total: -1})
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

func TestMovedReminder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		reminders := rheotest.New(t, "reminders").Stream("reminders")
		remindAt := func(at time.Time) { // replaces the event with the same key and name
			_, err := reminders.Schedule(t.Context(), rheo.ScheduledEvent{
				At: at, Name: "payment", Event: rheo.Event{Type: "reminder.due", Key: "alice"},
			})
			must(t, err)
		}
		countDueAt := func(at time.Time) int {
			time.Sleep(time.Until(at))
			_, err := reminders.AppendDue(t.Context()) // in production, consumers do this
			must(t, err)
			return len(rheotest.Events(t, reminders, rheo.Filter{}))
		}
		oldDate := time.Now().Add(3 * day)
		newDate := time.Now().Add(5 * day)

		remindAt(oldDate)
		time.Sleep(day)
		remindAt(newDate)

		if countDueAt(oldDate) != 0 || countDueAt(newDate) != 1 {
			t.Error("want one reminder, on the new date")
		}
	})
}
