package pgstore_test

import (
	"testing"

	"github.com/jackc/pgx/v5"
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
	e := newEffects(t, len(cases))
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
}

func execInTx(t *testing.T, tx pgx.Tx, statement string, args ...any) {
	t.Helper()
	_, err := tx.Exec(t.Context(), statement, args...)
	failOn(t, err)
}
