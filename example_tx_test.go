package rheo_test

import (
	"context"
	"database/sql"
	"log"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// The order and its event are stored together, or not at all. See examples/sql for a complete program.
func ExampleStream_AppendTx() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", "file:shop.db?_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_txlock=immediate") // import _ "modernc.org/sqlite"
	if err != nil {
		log.Fatal(err)
	}
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS orders (customer TEXT, total INTEGER)"); err != nil {
		log.Fatal(err)
	}

	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	err = txs.Run(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ('alice', 12)"); err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Key: "alice", Payload: rheo.JSON(Order{Total: 12})}
		return orders.AppendTx(ctx, txs.Tx(tx), placed)
	})
	if err != nil {
		log.Fatal(err)
	}
}
