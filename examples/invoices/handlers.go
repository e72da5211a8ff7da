package main

import (
	"context"
	"database/sql"
	"encoding/json"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/store/pgstore"
)

// These are other ways to write the invoices.

const insertInvoice = "INSERT INTO invoices (order_id, total) VALUES ($1, $2) ON CONFLICT (order_id) DO NOTHING"

func newSQLHandler(db *sql.DB) rheo.Handler {
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	return rheo.HandleJSON(rheo.InTx(txs, func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, order Order) error {
		_, err := tx.ExecContext(ctx, insertInvoice, order.ID, order.Total)
		return err
	}))
}

// newPgxHandler also publishes an event for each invoice. It appears in the stream when the transaction commits.
func newPgxHandler(pool *pgxpool.Pool, invoices *rheo.Stream) rheo.Handler {
	txs := pgstore.NewTransactor(pool)
	return rheo.HandleJSON(rheo.InTx(txs, func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, order Order) error {
		if _, err := tx.Exec(ctx, insertInvoice, order.ID, order.Total); err != nil {
			return err
		}
		written := rheo.Event{ID: d.ID + "/invoice", Type: "invoice.written", Payload: d.Payload}.CausedBy(d.Event)
		return invoices.AppendTx(ctx, txs.Tx(tx), written)
	}))
}

// newBatchHandler writes up to 100 invoices in one transaction.
func newBatchHandler(txs rheo.Transactor[*gorm.DB]) rheo.BatchHandler {
	return func(ctx context.Context, batch []*rheo.Delivery) error {
		written := make([]Invoice, len(batch))
		for i, d := range batch {
			var order Order
			if err := json.Unmarshal(d.Payload, &order); err != nil {
				return err
			}
			written[i] = Invoice{OrderID: order.ID, Total: order.Total}
		}
		return txs.Run(ctx, func(tx *gorm.DB) error { return tx.Save(&written).Error }, batch...)
	}
}

// newInboxHandler is for events that are not in this database.
func newInboxHandler(db *gorm.DB) rheo.Handler {
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, order Order) error {
		return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			if err := rheo.AckTx(ctx, inbox.SQLTx(tx.Statement.ConnPool), d); err != nil {
				return err
			}
			return tx.Create(&Invoice{OrderID: order.ID, Total: order.Total}).Error
		})
	})
}
