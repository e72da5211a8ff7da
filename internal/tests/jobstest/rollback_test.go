package jobstest_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// A ROLLBACK statement leaves a transaction in the same state as a deadlock on MySQL, or a full disk on SQLite. The
// programs in this file have ignored such an error.

func TestCompleteTxAfterRollback(t *testing.T) {
	onDatabases(t, []string{"mysql", "sqlite"}, func(b *testbed) {
		t := b.t
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		table, err := jobs.New(t.Context(), b.group, txs, nil)
		must(t, err)
		id := b.insertNew("alice")
		err = b.deliver(b.fetch(), rheo.InTx(txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error {
			_, err := tx.ExecContext(ctx, "ROLLBACK")
			must(t, err)
			return table.CompleteTx(ctx, tx)
		}))
		expect(t, b.describe(id), "retrying/1")
		expectError(t, err, rheo.ErrUnavailable, "roll back")
	})
}

func TestInsertTxAfterRollback(t *testing.T) {
	onDatabases(t, []string{"mysql", "sqlite"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		table, err := jobs.New(ctx, b.group, txs, nil)
		must(t, err)
		err = txs.Run(ctx, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "ROLLBACK")
			must(t, err)
			_, _, err = table.InsertTx(ctx, tx, unique("alice"), 0)
			return err
		})
		expectError(t, err, rheo.ErrUnavailable, "roll back")
		expect(t, b.count("rheo_jobs"), 0)
		b.awaitGroup("0 unfinished, 0 dead")
		b.insertNew("alice") // the key is free
	})
}
