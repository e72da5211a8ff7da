package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

func TestLostTransactionMentionsWaitTimeout(t *testing.T) {
	type work = func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ struct{}) error
	inTx := func(db *sql.DB, w work) rheo.Handler {
		return rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), w))
	}
	for _, c := range []struct {
		name       string
		newHandler func(*sql.DB, work) rheo.Handler
		statement  string // what the handler runs after its pause
	}{
		{"the acknowledgement of InTx", inTx, ""},
		{"a statement in InTx", inTx, "DO 1"},
		{"a statement in HandleSQLTx", mysqlstore.HandleSQLTx[struct{}], "DO 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newProcess(t, newDatabase(t), nil)
			_, err := p.stream.Append(t.Context(), rheo.Event{Payload: []byte("{}")})
			noError(t, err)
			receiver := rheo.NewReceiver(p.stream.Group("g"), nil)
			defer receiver.Close()
			deliveries, err := receiver.Receive(t.Context(), 1)
			noError(t, err)

			handler := c.newHandler(p.db, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ struct{}) error {
				outlastWaitTimeout(t, p.db, tx)
				if c.statement == "" {
					return nil
				}
				_, err := tx.ExecContext(ctx, c.statement)
				return err
			})
			err = handler(t.Context(), deliveries[0])
			if strings.Count(fmt.Sprint(err), "or raise wait_timeout") != 1 {
				t.Errorf("got %v, want the advice once", err)
			}
		})
	}
}

// outlastWaitTimeout returns once the server has closed the transaction's connection.
func outlastWaitTimeout(t *testing.T, db *sql.DB, tx *sql.Tx) {
	t.Helper()
	var id int64
	noError(t, tx.QueryRowContext(t.Context(), "SELECT CONNECTION_ID()").Scan(&id))
	execSQL(t, tx, "SET SESSION wait_timeout = 1")
	await.Within(t, patience, "the server closes the connection", func() bool {
		return queryValue[int](t, db, fmt.Sprint("SELECT count(*) FROM information_schema.processlist WHERE id = ", id)) == 0
	})
}
