package main

import (
	"context"
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jmoiron/sqlx"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
)

// This example's SQLite driver leaves a transaction open if its commit fails.
func TestFailedCommitReleasesSQLite(t *testing.T) {
	const badInsert = "PRAGMA defer_foreign_keys = ON; INSERT INTO bills VALUES ('nobody')"
	insertWithGORM := func(tx *gorm.DB) error { return tx.Exec(badInsert).Error }
	insertWithSQL := func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ any) error {
		_, err := tx.ExecContext(ctx, badInsert)
		return err
	}
	for name, commit := range map[string]func(context.Context, *database, *rheo.Delivery) error{
		"request": func(ctx context.Context, db *database, _ *rheo.Delivery) error {
			return db.txs.Run(ctx, insertWithGORM)
		},
		"handler": func(ctx context.Context, db *database, d *rheo.Delivery) error {
			return db.txs.Run(ctx, insertWithGORM, d)
		},
		"inbox": func(ctx context.Context, db *database, d *rheo.Delivery) error {
			return inbox.HandleSQLTx(db.pool, insertWithSQL)(ctx, d)
		},
		"a library's own Commit": func(ctx context.Context, db *database, d *rheo.Delivery) error {
			txs := rheo.NewTransactor(db.pool, sqlx.NewDb(db.pool, "sqlite").BeginTxx, nil)
			return txs.Run(ctx, func(tx *sqlx.Tx) error { return insertWithSQL(ctx, tx.Tx, d, nil) }, d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			file := filepath.Join(t.TempDir(), "clinic.db")
			db, err := openDatabase("sqlite:" + file + "?_pragma=foreign_keys(1)&_txlock=immediate&")
			check(err)
			defer db.pool.Close()
			store := db.newStore()
			defer store.Close()
			check(store.EnsureSchema(ctx))
			check(inbox.EnsureTable(ctx, db.pool))
			check(db.orm.Exec("CREATE TABLE customers (id text PRIMARY KEY); CREATE TABLE bills (customer text REFERENCES customers)").Error)
			orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
			check(err)
			billing, err := orders.EnsureGroup(ctx, "billing", nil)
			check(err)
			_, err = orders.Append(ctx, rheo.Event{})
			check(err)
			receiver := rheo.NewReceiver(billing, nil)
			defer receiver.Close()
			received, err := receiver.Receive(ctx, 1)
			check(err)

			err = commit(ctx, db, received[0])
			if err == nil || !strings.Contains(err.Error(), "FOREIGN KEY") {
				t.Fatalf("the commit returned %v, want a violated foreign key", err)
			}
			other, err := openDatabase("sqlite:" + file)
			check(err)
			defer other.pool.Close()
			check(other.orm.Exec("INSERT INTO customers VALUES ('ada')").Error)
		})
	}
}
