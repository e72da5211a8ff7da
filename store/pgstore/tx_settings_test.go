package pgstore_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

const withoutTriggers = "SET LOCAL session_replication_role = replica"

func TestAckTxWithSettings(t *testing.T) {
	t.Parallel()
	cases := []struct{ before, after string }{
		{before: withoutTriggers},
		{after: withoutTriggers},
		{before: "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; " + withoutTriggers},
		{before: "SET CONSTRAINTS ALL IMMEDIATE"},
		{before: "SET LOCAL enable_tidscan = off; SET LOCAL enable_indexscan = off; SET LOCAL row_security = off"},
		{before: "ALTER TABLE rheo_noted DISABLE TRIGGER ALL", after: "ALTER TABLE rheo_noted ENABLE TRIGGER ALL"},
	}
	inEachLayout(t, func(t *testing.T, layout pgstore.Layout) {
		t.Helper()
		e := newEffects(t, layout, len(cases))
		for _, c := range cases {
			d := e.mustFetch(t, "orders", "g", 1)[0]
			tx := begin(t, e.pool)
			execInTx(t, tx, c.before)
			execInTx(t, tx, "INSERT INTO effects VALUES ($1)", d.Sequence)
			failOn(t, e.ackTx(t.Context(), tx, d))
			execInTx(t, tx, c.after)
			failOn(t, tx.Commit(t.Context()))
		}
		e.check(t, len(cases))
	})
}

func TestLedgersFenceWithoutTriggers(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := newEffects(t, pgstore.Ledgers, 1)
	tx := begin(t, e.pool)
	execInTx(t, tx, withoutTriggers)
	failOn(t, e.ackTx(ctx, tx, e.mustFetch(t, "orders", "g", 1)[0]))
	var role string
	failOn(t, tx.QueryRow(ctx, "SHOW session_replication_role").Scan(&role))
	failOn(t, e.store.Seek(ctx, "orders", "g", []int64{0}))
	if err := tx.Commit(ctx); err == nil || role != "replica" {
		t.Errorf("the commit with a lost lease returned %v, and AckTx has left the setting %q", err, role)
	}

	handle := pgstore.HandlePgxTx(e.pool, func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, _ any) error {
		execInTx(t, tx, withoutTriggers)
		return e.store.Seek(ctx, "orders", "g", []int64{0})
	})
	checkError(t, "a handler whose lease was taken", handle(ctx, e.receiveOne()), rheo.ErrStaleLease)
}

func execInTx(t *testing.T, tx pgx.Tx, statement string, args ...any) {
	t.Helper()
	_, err := tx.Exec(t.Context(), statement, args...)
	failOn(t, err)
}
