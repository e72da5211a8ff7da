package txtest_test

import (
	"context"
	"database/sql"
	"net/url"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/uptrace/bun/driver/pgdriver"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// Unlike a refused connection, a missing database won't pass, so its events must become dead letters in the end.
func TestMissingDatabaseCostsAnAttempt(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	const missing = "former_tenant"
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		d := newDatabase(t)
		address, err := url.Parse(d.url)
		must(t, err)
		address.Path = missing
		ofBun := sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(address.String())))
		defer ofBun.Close()
		for _, db := range []*sql.DB{drivers[0].openForTest(t, address.String()), drivers[3].openForTest(t, address.String()), ofBun} {
			expectDeadLetters(t, d, missing, listSQLHandlers(db)...)
		}
		pool, err := pgxpool.New(t.Context(), address.String())
		must(t, err)
		defer pool.Close()
		expectDeadLetters(t, d, missing, rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(pool), doNothingIn[pgx.Tx])))
	})
	t.Run("MySQL", func(t *testing.T) {
		t.Parallel()
		d := newMySQLDatabase(t)
		config, err := mysql.ParseDSN(d.url)
		must(t, err)
		config.DBName = missing
		expectDeadLetters(t, d, missing, listSQLHandlers(d.drivers[0].openForTest(t, config.FormatDSN()))...)
	})
}

func doNothingIn[X any](context.Context, X, *rheo.Delivery, struct{}) error { return nil }

func listSQLHandlers(db *sql.DB) []rheo.Handler {
	return []rheo.Handler{
		rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), doNothingIn[*sql.Tx])),
		inbox.HandleSQLTx(db, doNothingIn[*sql.Tx]),
	}
}

// expectDeadLetters checks that the first failure of each handler uses up an event's only attempt.
func expectDeadLetters(t *testing.T, d *database, reason string, handlers ...rheo.Handler) {
	t.Helper()
	for i, handler := range handlers {
		stream, _ := d.newGroup(t)
		group, err := stream.EnsureGroup(t.Context(), "once", &rheo.GroupConfig{MaxAttempts: 1})
		must(t, err)
		_, err = stream.Append(t.Context(), rheo.Event{Payload: []byte("{}")})
		must(t, err)
		result, err := rheo.NewConsumer(group, handler, nil).Drain(t.Context())
		must(t, err)
		if result.DeadLetters != 1 || result.Failed != 1 || !strings.Contains(result.LastError, reason) {
			t.Errorf("handler %d: %+v, want one failure and one dead letter", i, result)
		}
	}
}
