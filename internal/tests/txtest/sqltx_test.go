package txtest_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

// TestNoTransaction passes something else than a transaction to SQLTx.
func TestNoTransaction(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	stream, _ := d.newGroup(t)
	db := drivers[0].openForTest(t, d.url)
	conn, err := db.Conn(t.Context())
	must(t, err)
	defer conn.Close()
	bunTx, err := bun.NewDB(db, pgdialect.New()).BeginTx(t.Context(), nil)
	must(t, err)
	defer bunTx.Rollback() //nolint:errcheck // there is nothing to keep
	for name, test := range map[string]struct {
		tx   pgstore.SQLExecutor
		text string
	}{
		"*sql.DB":               {db, "pass what Begin has returned"},
		"*sql.Conn":             {conn, "pass what Begin has returned"},
		"*sqlx.DB":              {sqlx.NewDb(db, "postgres"), "pass what Begin has returned"},
		"*bun.DB":               {bun.NewDB(db, pgdialect.New()), "pass what Begin has returned"},
		"GORM":                  {d.openGORM(t, db, gorm.Config{}).Statement.ConnPool, "pass what Begin has returned"},
		"GORM with PrepareStmt": {d.openGORM(t, db, gorm.Config{PrepareStmt: true}).Statement.ConnPool, "pass what Begin has returned"},
		"nil":                   {nil, "must not be nil"},
		"nil *sql.Tx":           {(*sql.Tx)(nil), "must not be nil"},
		"bun.Tx":                {bunTx, "pass the *sql.Tx in it, which is tx.Tx"},
	} {
		err := stream.AppendTx(t.Context(), pgstore.SQLTx(test.tx), rheo.Event{})
		if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), test.text) {
			t.Errorf("%s: %v, want %q", name, err, test.text)
		}
	}
}

// countingSQLTx counts the statements in a transaction of database/sql.
type countingSQLTx struct {
	*sql.Tx
	statements int
}

func (tx *countingSQLTx) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	tx.statements++
	return tx.Tx.QueryContext(ctx, query, args...)
}

// countingPgxTx counts the statements in a transaction of pgx.
type countingPgxTx struct {
	pgx.Tx
	statements int
}

func (tx *countingPgxTx) Query(ctx context.Context, query string, args ...any) (pgx.Rows, error) {
	tx.statements++
	return tx.Tx.Query(ctx, query, args...)
}

func TestAppendTxSendsOneStatement(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	stream, _ := d.newGroup(t)
	sqlTx, err := drivers[0].openForTest(t, d.url).BeginTx(t.Context(), nil)
	must(t, err)
	defer sqlTx.Rollback() //nolint:errcheck // there is nothing to keep
	pgxTx, err := d.pool.Begin(t.Context())
	must(t, err)
	defer pgxTx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // there is nothing to keep
	ofSQL, ofPgx := &countingSQLTx{Tx: sqlTx}, &countingPgxTx{Tx: pgxTx}
	for i, n := range []int{1, 10, 10_000} {
		must(t, stream.AppendTx(t.Context(), pgstore.SQLTx(ofSQL), make([]rheo.Event, n)...))
		must(t, stream.AppendTx(t.Context(), pgstore.PgxTx(ofPgx), make([]rheo.Event, n)...))
		if ofSQL.statements != i+1 || ofPgx.statements != i+1 {
			t.Errorf("after %d appends: %d and %d statements", i+1, ofSQL.statements, ofPgx.statements)
		}
	}
}

// TestLostAnswer loses the answer to a commit. The handler returns an error, but the event is finished, and nothing is logged.
func TestLostAnswer(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	orders, billing := d.newGroup(t)
	d.logs.Reset() // it says that the group was created
	_, err := orders.Append(t.Context(), newEvents(1)...)
	must(t, err)
	proxy := testservers.NewProxy(t, testservers.Postgres(t).Address())
	db := drivers[0].openForTest(t, proxy.URL(t, d.url))
	consume(t, billing, func(ctx context.Context, delivery *rheo.Delivery) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, insertEffect, t.Name(), delivery.ID)
		if err := errors.Join(err, rheo.AckTx(ctx, pgstore.SQLTx(tx), delivery)); err != nil {
			return err
		}
		proxy.Swallow(true)
		defer proxy.Swallow(false)
		if err = tx.Commit(); err == nil {
			t.Error("the answer was not lost")
		}
		return err
	})
	if n := d.countEffects(t); n != 1 {
		t.Errorf("%d effects, want 1", n)
	}
	if logs := d.logs.String(); logs != "" {
		t.Errorf("logged %s", logs)
	}
}
