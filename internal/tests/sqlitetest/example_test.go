//go:build !race

package sqlitetest_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

type order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

// openShop opens the database with modernc.org/sqlite. With github.com/mattn/go-sqlite3, write:
//
//	sql.Open("sqlite3", "file:"+path+"?_journal_mode=WAL&_synchronous=FULL&_txlock=immediate")
func openShop(ctx context.Context, path string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_txlock=immediate")
	if err != nil {
		return nil, err
	}
	_, err = db.ExecContext(ctx, `
		CREATE TABLE orders (id TEXT PRIMARY KEY, total INTEGER);
		CREATE TABLE invoices (order_id TEXT, total INTEGER)`)
	return db, err
}

// placeOrder writes the order and its event in one transaction. So there is never one without the other.
func placeOrder(ctx context.Context, db *sql.DB, orders *rheo.Stream, o order) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after the commit
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES (?, ?)", o.ID, o.Total); err != nil {
		return err
	}
	placed := rheo.Event{Type: "order.placed", Key: o.ID, Payload: rheo.JSON(o)}
	if err := orders.AppendTx(ctx, sqlitestore.SQLTx(tx), placed); err != nil {
		return err
	}
	return tx.Commit()
}

// writeInvoice writes the invoice and acknowledges the event in one transaction. So each order gets exactly one invoice, even if
// the event is delivered again.
func writeInvoice(ctx context.Context, db *sql.DB, d *rheo.Delivery, o order) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after the commit
	if _, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES (?, ?)", o.ID, o.Total); err != nil {
		return err
	}
	if err := rheo.AckTx(ctx, sqlitestore.SQLTx(tx), d); err != nil {
		return err
	}
	return tx.Commit()
}

// runShop places two orders, and bills them until there are two invoices.
func runShop(dir string) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	db, err := openShop(ctx, filepath.Join(dir, "shop.db"))
	if err != nil {
		return err
	}
	defer db.Close()

	store := sqlitestore.New(db, nil)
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

	fmt.Println("first:", placeOrder(ctx, db, orders, order{"A-1", 30}))
	fmt.Println("second:", placeOrder(ctx, db, orders, order{"A-2", 12}))
	fmt.Println("second again fails:", placeOrder(ctx, db, orders, order{"A-2", 12}) != nil)

	invoices, total := 0, 0
	handler := rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
		if err := writeInvoice(ctx, db, d, o); err != nil {
			return err
		}
		invoices++
		total += o.Total
		if invoices == 2 {
			stop() // a service runs until it is stopped
		}
		return nil
	})
	err = rheo.NewConsumer(billing, handler, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx)
	fmt.Println(invoices, "invoices, total", total)
	return err
}

func Example() {
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir) //nolint:errcheck // the system removes what remains
	if err := runShop(dir); err != nil {
		fmt.Println(err)
	}
	// Output:
	// first: <nil>
	// second: <nil>
	// second again fails: true
	// 2 invoices, total 42
}
