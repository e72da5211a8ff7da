package rheo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/dbpool"
)

// Transactor runs transactions of your database library, whose transaction type is X. Create one when your program
// starts, with [NewTransactor] for a library that is built on database/sql, or with pgstore.NewTransactor for pgx.
// Then use it to handle events with [InTx], and to publish them:
//
//	err := txs.Run(ctx, func(tx *gorm.DB) error {
//		if err := tx.Create(&order).Error; err != nil {
//			return err
//		}
//		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.Customer, order))
//	})
//
// A Transactor is safe for concurrent use.
type Transactor[X any] interface {
	// Run calls work in a new transaction. It commits if work returns nil, and rolls back if work returns an error or
	// panics. Do not commit or roll back in work.
	//
	// If you pass deliveries, Run acknowledges them in the transaction and keeps handlers from taking every connection
	// in the pool, as [InTx] does. Pass deliveries in a [BatchHandler], with a [Receiver], or in a handler that has
	// slow work to do before its transaction. Any error from work, including [BatchErrors], applies to all of the
	// deliveries.
	Run(ctx context.Context, work func(tx X) error, deliveries ...*Delivery) error

	// Tx converts a transaction for [Stream.AppendTx], [Stream.ScheduleTx] and [Stream.CancelTx]. It accepts any
	// transaction on the store's database, including one that you began yourself.
	Tx(tx X) Tx
}

// InTx makes handle run in a transaction that also acknowledges the event, so that its changes to your database take
// effect exactly once even if the event is redelivered. Pass the result to [Type.Handle], which lets the compiler check
// the payload's type, or to [HandleJSON]:
//
//	func bill(ctx context.Context, tx *gorm.DB, d *rheo.Delivery, order Order) error
//
//	handler := rheo.Route(Placed.Handle(rheo.InTx(txs, bill)))
//
// The transaction rolls back if handle returns an error or panics, or if another consumer has taken over the event.
// Errors mean the same as in any [Handler], except for [Continue]. Returning Continue rolls back the step's work like
// any other error, so the event is rejected.
//
// Leave the commit to Rheo. If handle commits, the attempt fails with an error that says so, and each retry can repeat
// its writes. An event that you publish with [Stream.AppendTx] rolls back with the transaction, whereas one that you
// publish with [Stream.Append] stays, and is published again by a retry unless it has an ID.
//
// If the database refuses or drops the connection before handle is called, the event keeps its attempt. If handle
// hangs, Rheo ends its transaction ten seconds after HandlerTimeout, unless a database/sql statement without a context
// is still running.
//
// Consumers need a connection to renew leases, so the InTx handlers that share a pool leave one of its connections
// free. On SQLite, these handlers run one at a time, and pause regularly during a backlog so that your application can
// write too.
func InTx[X, T any](
	txs Transactor[X], handle func(ctx context.Context, tx X, d *Delivery, payload T) error,
) func(ctx context.Context, d *Delivery, payload T) error {
	return func(ctx context.Context, d *Delivery, payload T) error {
		return txs.Run(ctx, func(tx X) error { return handle(ctx, tx, d, payload) }, d)
	}
}

// resultAfterRollback converts err to the result of a handler whose transaction was rolled back. It replaces
// BatchErrors and Continue with failures, because both report part of the work as done, and the consumer would skip
// that part.
func resultAfterRollback(err error) error {
	var each BatchErrors
	if errors.As(err, &each) {
		return fmt.Errorf("%w: BatchErrors rolls back the whole batch; return a plain error from a transaction: %s", ErrInvalid, err.Error())
	}
	var outcome *consumer.OutcomeError
	if !errors.As(err, &outcome) {
		return err
	}
	if _, continues := outcome.Progress(); !continues {
		return err
	}
	return Reject(fmt.Errorf("%w: Continue rolls back the transaction of this handler; use a plain handler that commits each step, "+
		"and returns Continue after the commit", ErrInvalid))
}

// findStore returns the store that the delivery came from, without its wrappers.
func (d *Delivery) findStore() (Store, error) {
	if d == nil || d.held == nil {
		return nil, invalidf("delivery", "has no lease; pass a delivery that came from your handler or Receive")
	}
	return groupOf(consumer.RunOf(d.held)).stream.client.store.innermost(), nil
}

// describeHandler returns what package dbpool needs to run a transaction for the deliveries, of which there must be at
// least one. Pass a nil s unless the transaction is known to be on the store's database.
func describeHandler(deliveries []*Delivery, s Store) dbpool.Handler {
	d := deliveries[0]
	if d == nil || d.held == nil {
		return dbpool.Handler{Logger: slog.Default(), Meter: new(dbpool.Meter)}
	}
	run := consumer.RunOf(d.held)
	h := dbpool.Handler{
		Logger: groupOf(run).stream.client.logger, Meter: &run.Pool, Store: s,
		BeginQueueing: d.held.BeginQueueing, AfterAbandon: d.held.AfterAbandon,
	}
	for _, d := range deliveries {
		if d != nil && d.held != nil { // AckTx will return an error for a delivery without a lease
			h.TxRecords = append(h.TxRecords, &d.held.OpenTx)
		}
	}
	return h
}
