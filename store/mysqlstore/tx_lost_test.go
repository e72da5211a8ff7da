package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
)

func TestLostTransactionMentionsWaitTimeout(t *testing.T) {
	for _, c := range []struct {
		name      string
		statement string // what the handler runs after its pause
	}{
		{"the acknowledgement of InTx", ""},
		{"a statement in InTx", "DO 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newProcess(t, newDatabase(t), nil)
			_, err := p.stream.Append(t.Context(), rheo.Event{Payload: []byte("{}")})
			noError(t, err)
			receiver := rheo.NewReceiver(p.stream.Group("g"), nil)
			defer receiver.Close()
			deliveries, err := receiver.Receive(t.Context(), 1)
			noError(t, err)

			txs := rheo.NewTransactor(p.db, p.db.BeginTx, nil)
			handler := rheo.InTx(txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ struct{}) error {
				outlastWaitTimeout(t, p.db, tx)
				if c.statement == "" {
					return nil
				}
				_, err := tx.ExecContext(ctx, c.statement)
				return err
			})
			err = handler(t.Context(), deliveries[0], struct{}{})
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
