package main

import (
	"log"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

const day = 24 * time.Hour

// clinic is the service without its HTTP server, on a SQLite database of its own.
type clinic struct {
	calendar
	db        *database
	client    *rheo.Client
	consumers []*rheo.Consumer
	mail      strings.Builder
}

func newClinic(t *testing.T) *clinic {
	t.Helper()
	db, err := openDatabase("sqlite:" + filepath.Join(t.TempDir(), "clinic.db"))
	must(t, err)
	t.Cleanup(func() { must(t, db.pool.Close()) })
	store := db.newStore()
	t.Cleanup(func() { must(t, store.Close()) })
	must(t, db.migrate(t.Context(), store))

	c := &clinic{db: db, client: rheotest.NewClient(t, store, "appointments")}
	c.calendar = calendar{txs: db.txs, stream: c.client.Stream("appointments")}
	w := &worker{txs: db.txs, stream: c.stream, mail: log.New(&c.mail, "", 0)}
	c.consumers, err = w.newConsumers(t.Context())
	must(t, err)
	return c
}

// drain lets every group handle the events that are waiting.
func (c *clinic) drain(t *testing.T) {
	t.Helper()
	for _, consumer := range c.consumers {
		result, err := consumer.Drain(t.Context())
		must(t, err)
		if result.Waiting > 0 || result.DeadLetters > 0 {
			t.Fatalf("a handler failed: %+v", result)
		}
	}
}

// expectReminders advances the schedule, and checks how many reminders have been sent so far.
func (c *clinic) expectReminders(t *testing.T, after time.Duration, want int) {
	t.Helper()
	rheotest.Advance(t, c.client, after)
	c.drain(t)
	if got := strings.Count(c.mail.String(), "reminder for"); got != want {
		t.Errorf("%d reminders were sent, want %d:\n%s", got, want, &c.mail)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReminderMovesWithItsAppointment(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	a, err := c.book(t.Context(), "alice", time.Now().Add(3*day))
	must(t, err)
	c.drain(t)

	// Advance changes no clock, and affects only what is already scheduled, so move the appointment first.
	_, err = c.move(t.Context(), a.ID, time.Now().Add(10*day))
	must(t, err)
	c.drain(t)
	c.expectReminders(t, 8*day, 0)
	c.expectReminders(t, day, 1)
}

func TestCancellingRemovesInvoiceAndReminder(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	kept, err := c.book(t.Context(), "alice", time.Now().Add(3*day))
	must(t, err)
	cancelled, err := c.book(t.Context(), "bob", time.Now().Add(3*day))
	must(t, err)
	_, err = c.cancel(t.Context(), cancelled.ID)
	must(t, err)
	c.drain(t)

	c.expectReminders(t, 3*day, 1)
	var invoices []Invoice
	must(t, c.db.orm.Find(&invoices).Error)
	if want := []Invoice{{AppointmentID: kept.ID, Cents: feeCents}}; !slices.Equal(invoices, want) {
		t.Errorf("the invoices are %v, want %v", invoices, want)
	}
}
