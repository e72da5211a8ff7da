package main

import (
	"context"
	"strconv"
	"time"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"github.com/rheo-go/rheo"
)

// Appointment is both a table and the payload of the events.
type Appointment struct {
	ID      int       `json:"id"`
	Patient string    `json:"patient"`
	At      time.Time `json:"at"`
}

// key keeps the events of one appointment in order.
func (a Appointment) key() string { return strconv.Itoa(a.ID) }

// The event types.
var (
	Booked      = rheo.NewType[Appointment]("appointment.booked")
	Moved       = rheo.NewType[Appointment]("appointment.moved")
	Cancelled   = rheo.NewType[Appointment]("appointment.cancelled")
	ReminderDue = rheo.NewType[Appointment]("appointment.reminder_due")
)

// forUpdate locks a row before its event is published, so that concurrent changes and their events have the same order.
var forUpdate = clause.Locking{Strength: clause.LockingStrengthUpdate}

// calendar changes appointments. Each change commits together with its event.
type calendar struct {
	txs    rheo.Transactor[*gorm.DB]
	stream *rheo.Stream
}

func (c *calendar) book(ctx context.Context, patient string, at time.Time) (Appointment, error) {
	a := Appointment{Patient: patient, At: at}
	err := c.txs.Run(ctx, func(tx *gorm.DB) error {
		if err := tx.Create(&a).Error; err != nil {
			return err
		}
		return c.stream.AppendTx(ctx, c.txs.Tx(tx), Booked.New(a.key(), a))
	})
	return a, err
}

func (c *calendar) move(ctx context.Context, id int, at time.Time) (Appointment, error) {
	var a Appointment
	err := c.txs.Run(ctx, func(tx *gorm.DB) error {
		if err := tx.Clauses(forUpdate).Take(&a, id).Error; err != nil {
			return err
		}
		a.At = at
		if err := tx.Save(&a).Error; err != nil {
			return err
		}
		return c.stream.AppendTx(ctx, c.txs.Tx(tx), Moved.New(a.key(), a))
	})
	return a, err
}

func (c *calendar) cancel(ctx context.Context, id int) (Appointment, error) {
	var a Appointment
	err := c.txs.Run(ctx, func(tx *gorm.DB) error {
		if err := tx.Clauses(forUpdate).Take(&a, id).Error; err != nil {
			return err
		}
		if err := tx.Delete(&a).Error; err != nil {
			return err
		}
		return c.stream.AppendTx(ctx, c.txs.Tx(tx), Cancelled.New(a.key(), a))
	})
	return a, err
}
