// Invoices stores orders with GORM on PostgreSQL, publishes an event for each, and writes exactly one invoice per order.
//
//	DATABASE_URL=postgres://localhost/shop go run ./invoices
package main

import (
	"context"
	"database/sql"
	"log"
	"os"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

type Order struct {
	ID, Total int
	Customer  string
}

type Invoice struct {
	OrderID int `gorm:"primaryKey"` // so that a replay writes no second invoice
	Total   int
}

func main() { log.Fatal(run(context.Background(), os.Getenv("DATABASE_URL"))) }

func run(ctx context.Context, url string) error {
	db, err := gorm.Open(postgres.Open(url))
	if err != nil {
		return err
	}
	if err := db.AutoMigrate(&Order{}, &Invoice{}); err != nil {
		return err
	}
	pool, err := db.DB()
	if err != nil {
		return err
	}
	defer pool.Close()
	pool.SetMaxOpenConns(10)
	pool.SetMaxIdleConns(10)
	store := pgstore.NewSQL(pool, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		return err
	}
	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		return err
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		return err
	}
	txs := newTransactor(db, pool)
	if err := placeOrder(ctx, txs, orders, Order{Customer: "alice", Total: 12}); err != nil {
		return err
	}
	return rheo.NewConsumer(billing, rheo.HandleJSON(rheo.InTx(txs, writeInvoice)), nil).Run(ctx)
}

func newTransactor(db *gorm.DB, pool *sql.DB) rheo.Transactor[*gorm.DB] {
	begin := func(ctx context.Context, options *sql.TxOptions) (*gorm.DB, error) {
		tx := db.WithContext(ctx).Begin(options)
		return tx, tx.Error
	}
	return rheo.NewTransactor(pool, begin, func(tx *gorm.DB) rheo.SQLExecutor { return tx.Statement.ConnPool })
}

// placeOrder stores an order and publishes its event: both or neither.
func placeOrder(ctx context.Context, txs rheo.Transactor[*gorm.DB], orders *rheo.Stream, order Order) error {
	return txs.Run(ctx, func(tx *gorm.DB) error {
		if err := tx.Create(&order).Error; err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Key: order.Customer, Payload: rheo.JSON(order)}
		return orders.AppendTx(ctx, txs.Tx(tx), placed)
	})
}

// writeInvoice writes an invoice in the transaction that acknowledges the order's event.
func writeInvoice(_ context.Context, tx *gorm.DB, d *rheo.Delivery, order Order) error {
	log.Printf("invoice for order %d of %s", order.ID, d.Key)
	return tx.Save(&Invoice{OrderID: order.ID, Total: order.Total}).Error
}
