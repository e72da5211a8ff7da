package main

import (
	"context"
	"log"
	"time"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"github.com/rheo-go/rheo"
)

const (
	feeCents     = 4500
	reminderLead = 24 * time.Hour
)

// Invoice is the bill for one appointment.
type Invoice struct {
	AppointmentID int `gorm:"primaryKey;autoIncrement:false"` // so that a replay writes no second invoice
	Cents         int
}

// worker handles the events.
type worker struct {
	txs    rheo.Transactor[*gorm.DB]
	stream *rheo.Stream
	mail   *log.Logger // stands in for a mail service
}

// revision must be raised whenever a group's settings change. Deploy the handler of a new type before you
// publish it, because a group skips the types that it has no handler for.
const revision = 1

// listGroups returns the handlers of each group.
func (w *worker) listGroups() map[string][]rheo.TypeHandler {
	return map[string][]rheo.TypeHandler{
		"billing": {
			Booked.Handle(rheo.InTx(w.txs, writeInvoice)),
			Cancelled.Handle(rheo.InTx(w.txs, deleteInvoice)),
		},
		"reminders": {
			Booked.Handle(rheo.InTx(w.txs, w.scheduleReminder)),
			Moved.Handle(rheo.InTx(w.txs, w.scheduleReminder)),
			Cancelled.Handle(rheo.InTx(w.txs, w.cancelReminder)),
		},
		// A mail cannot be part of a transaction, so it may be sent twice after a crash.
		"mail": {
			Booked.Handle(w.sendConfirmation),
			Moved.Handle(w.sendConfirmation),
			ReminderDue.Handle(w.sendReminder),
		},
	}
}

func (w *worker) newConsumers(ctx context.Context) ([]*rheo.Consumer, error) {
	var consumers []*rheo.Consumer
	for name, handlers := range w.listGroups() {
		group, err := w.stream.EnsureGroup(ctx, name, &rheo.GroupConfig{
			Filter:   rheo.FilterFor(handlers...),
			Ordering: rheo.OrderingKey,
			Revision: revision,
		})
		if err != nil {
			return nil, err
		}
		consumers = append(consumers, rheo.NewConsumer(group, rheo.Route(handlers...), nil))
	}
	return consumers, nil
}

func writeInvoice(_ context.Context, tx *gorm.DB, _ *rheo.Delivery, a Appointment) error {
	return tx.Clauses(clause.OnConflict{DoNothing: true}).Create(&Invoice{AppointmentID: a.ID, Cents: feeCents}).Error
}

func deleteInvoice(_ context.Context, tx *gorm.DB, _ *rheo.Delivery, a Appointment) error {
	return tx.Delete(&Invoice{}, a.ID).Error
}

// scheduleReminder replaces the appointment's earlier reminder, because both have the same key and name.
func (w *worker) scheduleReminder(ctx context.Context, tx *gorm.DB, d *rheo.Delivery, a Appointment) error {
	return w.stream.ScheduleTx(ctx, w.txs.Tx(tx), rheo.ScheduledEvent{
		Event: ReminderDue.New(a.key(), a).CausedBy(d.Event),
		Name:  "reminder",
		At:    a.At.Add(-reminderLead),
	})
}

func (w *worker) cancelReminder(ctx context.Context, tx *gorm.DB, _ *rheo.Delivery, a Appointment) error {
	_, err := w.stream.CancelTx(ctx, w.txs.Tx(tx), a.key(), "reminder")
	return err
}

func (w *worker) sendConfirmation(_ context.Context, _ *rheo.Delivery, a Appointment) error {
	w.mail.Printf("confirmation for %s: your appointment is on %s", a.Patient, a.At.Format(time.RFC822))
	return nil
}

func (w *worker) sendReminder(_ context.Context, _ *rheo.Delivery, a Appointment) error {
	w.mail.Printf("reminder for %s: see you on %s", a.Patient, a.At.Format(time.RFC822))
	return nil
}
