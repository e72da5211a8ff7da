// Invoices stores orders with GORM on PostgreSQL, publishes an event for each, and writes exactly one invoice per order.
//
//	DATABASE_URL=postgres://localhost/shop go run ./invoices
package main

import (
	"context"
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
	pool.SetMaxIdleConns(16)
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
	if err := placeOrder(ctx, db, orders, Order{Customer: "alice", Total: 12}); err != nil {
		return err
	}
	return rheo.NewConsumer(billing, rheo.HandleJSON(writeInvoice(db)), nil).Run(ctx)
}

// placeOrder stores an order and publishes its event: both or neither.
func placeOrder(ctx context.Context, db *gorm.DB, orders *rheo.Stream, order Order) error {
	return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&order).Error; err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Key: order.Customer, Payload: rheo.JSON(order)}
		return orders.AppendTx(ctx, pgstore.SQLTx(tx.Statement.ConnPool), placed)
	})
}

// writeInvoice writes an invoice and finishes the event of its order: both or neither.
func writeInvoice(db *gorm.DB) func(context.Context, *rheo.Delivery, Order) error {
	return func(ctx context.Context, d *rheo.Delivery, order Order) error {
		log.Printf("invoice for order %d of %s", order.ID, d.Key)
		return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			if err := tx.Save(&Invoice{OrderID: order.ID, Total: order.Total}).Error; err != nil {
				return err
			}
			return rheo.AckTx(ctx, pgstore.SQLTx(tx.Statement.ConnPool), d)
		})
	}
}
