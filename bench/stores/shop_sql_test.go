package stores

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/sqliteerr"
	"github.com/rheo-go/rheo/store/pgstore"
)

var (
	//go:embed sql/schema.sql
	schemaSQL string
	//go:embed sql/claim.sql
	claimSQL string
)

// The shop's statements are written for PostgreSQL. A dialect translates them for another database.
var (
	mysqlDialect  = strings.NewReplacer("$1", "?", "$2", "?", "bigserial", "bigint AUTO_INCREMENT")
	sqliteDialect = strings.NewReplacer("$1", "?", "$2", "?", "bigserial", "integer", " FOR UPDATE SKIP LOCKED", "")
)

// sqlShop implements shop with pgx or database/sql, whose transaction type is X.
type sqlShop[X any] struct {
	txs rheo.Transactor[X]
	// runWithoutRheo runs a transaction with nothing but the driver.
	runWithoutRheo func(ctx context.Context, work func(tx X) error) error
	exec           func(ctx context.Context, tx X, statement string, args ...any) error
	queryRow       func(ctx context.Context, tx X, query string) pgx.Row
}

func newPgxShop(b *testing.B, pool *pgxpool.Pool) shop {
	b.Helper()
	s := &sqlShop[pgx.Tx]{
		txs:            pgstore.NewTransactor(pool),
		runWithoutRheo: func(ctx context.Context, work func(pgx.Tx) error) error { return pgx.BeginFunc(ctx, pool, work) },
		exec: func(ctx context.Context, tx pgx.Tx, statement string, args ...any) error {
			_, err := tx.Exec(ctx, statement, args...)
			return err
		},
		queryRow: func(ctx context.Context, tx pgx.Tx, query string) pgx.Row { return tx.QueryRow(ctx, query) },
	}
	must(b, s.createTables(b.Context()))
	return s
}

func newSQLShop(b *testing.B, db *sql.DB, txs rheo.Transactor[*sql.Tx], dialect *strings.Replacer) shop {
	b.Helper()
	s := &sqlShop[*sql.Tx]{
		txs:            txs,
		runWithoutRheo: func(ctx context.Context, work func(*sql.Tx) error) error { return retrySQLTx(ctx, db, work) },
		exec: func(ctx context.Context, tx *sql.Tx, statement string, args ...any) error {
			_, err := tx.ExecContext(ctx, dialect.Replace(statement), args...)
			return err
		},
		queryRow: func(ctx context.Context, tx *sql.Tx, query string) pgx.Row {
			return tx.QueryRowContext(ctx, dialect.Replace(query))
		},
	}
	must(b, s.createTables(b.Context()))
	return s
}

// retrySQLTx repeats a transaction that has lost a lock. The outbox's handlers can deadlock on MariaDB, and with so
// many writers, one can wait in vain for SQLite's whole busy timeout.
func retrySQLTx(ctx context.Context, db *sql.DB, work func(*sql.Tx) error) error {
	deadlock := &mysql.MySQLError{Number: 1213}
	for {
		err := runSQLTx(ctx, db, work)
		if !errors.Is(err, deadlock) && !sqliteerr.IsLocked(err) {
			return err
		}
	}
}

func runSQLTx(ctx context.Context, db *sql.DB, work func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after the commit
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func (s *sqlShop[X]) createTables(ctx context.Context) error {
	for statement := range strings.Lines(schemaSQL) {
		if err := s.runWithoutRheo(ctx, func(tx X) error { return s.exec(ctx, tx, statement) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *sqlShop[X]) insert(ctx context.Context, tx X, table, customer string) error {
	return s.exec(ctx, tx, "INSERT INTO "+table+" VALUES ($1)", customer)
}

func (s *sqlShop[X]) insertAlone(ctx context.Context, table, customer string) error {
	return s.runWithoutRheo(ctx, func(tx X) error { return s.insert(ctx, tx, table, customer) })
}

func (s *sqlShop[X]) placeWithRheo(ctx context.Context, orders *rheo.Stream, customer string) error {
	return s.txs.Run(ctx, func(tx X) error {
		if err := s.insert(ctx, tx, "orders", customer); err != nil {
			return err
		}
		return orders.AppendTx(ctx, s.txs.Tx(tx), newOrder(customer))
	})
}

func (s *sqlShop[X]) billWithRheo(ctx context.Context, d *rheo.Delivery) error {
	bill := func(ctx context.Context, tx X, d *rheo.Delivery, _ struct{}) error {
		return s.insert(ctx, tx, "invoices", d.Key)
	}
	return rheo.HandleJSON(rheo.InTx(s.txs, bill))(ctx, d)
}

func (s *sqlShop[X]) placeWithOutbox(ctx context.Context, customer string) error {
	return s.runWithoutRheo(ctx, func(tx X) error {
		if err := s.insert(ctx, tx, "orders", customer); err != nil {
			return err
		}
		return s.exec(ctx, tx, "INSERT INTO outbox (customer, payload) VALUES ($1, $2)", customer, string(payload))
	})
}

func (s *sqlShop[X]) billFromOutbox(ctx context.Context) error {
	return s.runWithoutRheo(ctx, func(tx X) error {
		var id int64
		var customer, body string
		err := s.queryRow(ctx, tx, claimSQL).Scan(&id, &customer, &body)
		if errors.Is(err, sql.ErrNoRows) { // pgx wraps this error too
			return errEmptyOutbox
		}
		if err != nil {
			return err
		}
		if err := s.insert(ctx, tx, "invoices", customer); err != nil {
			return err
		}
		return s.exec(ctx, tx, "DELETE FROM outbox WHERE id = $1", id)
	})
}
