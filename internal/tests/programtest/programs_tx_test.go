package programtest_test

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

// These programs differ in what they do with their transactions.

func init() { programs = append(programs, txPrograms...) }

var txPrograms = []program{
	outboxProgram("sql", sqlDatabases, useSQL),
	outboxProgram("pgx", only(onPgx), usePgx),
	outboxProgram("sqlx", sqlDatabases, useSqlx),
	outboxProgram("sqlc", only(onMySQL, onSQLite), useSqlc),
	outboxProgram("bun", sqlDatabases, useBun),
	outboxProgram("GORM", sqlDatabases, useGORM),
	{
		name: "sqlx schedules its orders",
		place: func(ctx context.Context, p *process, o order) error {
			txs := useSqlx(p)
			soon := rheo.ScheduledEvent{At: time.Now().Add(10 * time.Millisecond), Event: placed.New(o.Customer, o)}
			return txs.Run(ctx, func(tx *sqlx.Tx) error { return p.orders.ScheduleTx(ctx, txs.Tx(tx), soon) })
		},
		handler: func(p *process) rheo.Handler {
			txs := useSqlx(p)
			return txs.inTx(txs.bill)
		},
	},

	// A report has to survive the rollback, so it can't use AppendTx. On SQLite, it would wait for the handler's own
	// lock, unless it goes to another store or comes from another goroutine.
	{
		name: "sql reports failures with Append", on: sqlServers,
		handler: func(p *process) rheo.Handler { return reportFailures(useSQL(p), p.notices) },
	},
	{
		name: "pgx reports failures with Append", on: only(onPgx),
		handler: func(p *process) rheo.Handler { return reportFailures(usePgx(p), p.notices) },
	},
	{
		name: "GORM reports failures to another store",
		handler: func(p *process) rheo.Handler {
			audit, err := rheo.New(memstore.New(nil), nil).EnsureStream(p.t.Context(), "audit", nil)
			if err != nil {
				p.t.Error(err)
			}
			return reportFailures(useGORM(p), audit)
		},
	},
	{
		name: "bun reports progress with Append", on: sqlServers, notices: atLeastOnce,
		handler: func(p *process) rheo.Handler {
			txs := useBun(p)
			return txs.inTx(func(ctx context.Context, tx bun.Tx, o order) error {
				if _, err := p.notices.Append(ctx, notice(o)); err != nil {
					return err
				}
				return txs.bill(ctx, tx, o)
			})
		},
	},
	{
		name: "sql appends in the background", notices: atLeastOnce,
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return txs.inTx(func(ctx context.Context, tx *sql.Tx, o order) error {
				p.background.Go(func() {
					if _, err := p.notices.Append(context.WithoutCancel(ctx), notice(o)); err != nil {
						p.t.Errorf("the append in the background failed: %v", err)
					}
				})
				return txs.bill(ctx, tx, o)
			})
		},
	},

	{
		name: "sql rolls back before it returns an error",
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return txs.inTx(func(ctx context.Context, tx *sql.Tx, o order) error {
				err := txs.bill(ctx, tx, o)
				if err != nil {
					_ = tx.Rollback()
				}
				return err
			})
		},
	},
	{
		name: "pgx rolls back before it returns an error", on: only(onPgx),
		handler: func(p *process) rheo.Handler {
			txs := usePgx(p)
			return txs.inTx(func(ctx context.Context, tx pgx.Tx, o order) error {
				err := txs.bill(ctx, tx, o)
				if err != nil {
					_ = tx.Rollback(ctx)
				}
				return err
			})
		},
	},
	{
		name: "GORM nests a transaction and prepares statements", notices: exactlyOnce,
		handler: func(p *process) rheo.Handler {
			txs := useGORMWith(p, &gorm.Config{PrepareStmt: true})
			return txs.inTx(func(ctx context.Context, tx *gorm.DB, o order) error {
				return tx.Transaction(func(nested *gorm.DB) error { return txs.billAndPublish(ctx, nested, o) })
			})
		},
	},
	{
		name: "sql sets the isolation level in its handler", on: only(onPostgres),
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return txs.inTx(func(ctx context.Context, tx *sql.Tx, o order) error {
				if _, err := tx.ExecContext(ctx, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"); err != nil {
					return err
				}
				return txs.bill(ctx, tx, o)
			})
		},
	},

	{
		name: "GORM has a DefaultTransactionTimeout",
		handler: func(p *process) rheo.Handler {
			txs := useGORMWith(p, &gorm.Config{DefaultTransactionTimeout: p.timeout})
			return txs.inTx(txs.bill)
		},
	},
	{
		name: "sql sets a deadline in begin",
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			txs.Transactor = rheo.NewTransactor(p.db, func(ctx context.Context, options *sql.TxOptions) (*sql.Tx, error) {
				ctx, cancel := context.WithTimeout(ctx, p.timeout)
				context.AfterFunc(ctx, cancel)
				return p.db.BeginTx(ctx, options)
			}, nil)
			return txs.inTx(txs.bill)
		},
	},
	{
		name: "sqlx sets a deadline for its calls",
		handler: func(p *process) rheo.Handler {
			txs := useSqlx(p)
			return txs.inTx(func(ctx context.Context, tx *sqlx.Tx, o order) error {
				ctx, cancel := context.WithTimeout(ctx, p.timeout)
				defer cancel()
				return txs.bill(ctx, tx, o)
			})
		},
	},
	{
		name: "pgx has a HandlerTimeout", on: only(onPgx),
		handler: func(p *process) rheo.Handler {
			p.options.HandlerTimeout = p.timeout
			txs := usePgx(p)
			return txs.inTx(txs.bill)
		},
	},

	{
		name: "sqlx charges before it begins",
		handler: func(p *process) rheo.Handler {
			txs := useSqlx(p)
			return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
				if err := p.charge(ctx); err != nil {
					return err
				}
				return txs.Run(ctx, func(tx *sqlx.Tx) error { return txs.write(ctx, tx, o) }, d)
			})
		},
	},
	{
		name: "sql commits by itself after AckTx", notices: exactlyOnce,
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
				tx, err := p.db.BeginTx(ctx, nil)
				if err != nil {
					return err
				}
				defer tx.Rollback() //nolint:errcheck // does nothing after the commit
				if err := txs.billAndPublish(ctx, tx, o); err != nil {
					return err
				}
				if err := rheo.AckTx(ctx, txs.Tx(tx), d); err != nil {
					return err
				}
				return tx.Commit()
			})
		},
	},
	{
		name: "pgx calls AckTx in BeginFunc", on: only(onPgx),
		handler: func(p *process) rheo.Handler {
			return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
				return pgx.BeginFunc(ctx, p.pool, func(tx pgx.Tx) error {
					if err := usePgx(p).bill(ctx, tx, o); err != nil {
						return err
					}
					return rheo.AckTx(ctx, pgstore.PgxTx(tx), d)
				})
			})
		},
	},
	{
		name: "pgx publishes through PgxTx in InTx", on: only(onPgx), notices: exactlyOnce,
		handler: func(p *process) rheo.Handler {
			return rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(p.pool), func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, o order) error {
				if err := p.notices.AppendTx(ctx, pgstore.PgxTx(tx), notice(o)); err != nil {
					return err
				}
				return usePgx(p).bill(ctx, tx, o)
			}))
		},
	},
	{
		name: "sql uses an inbox", on: sqlServers,
		handler: func(p *process) rheo.Handler {
			return inbox.HandleSQLTx(p.db, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, o order) error {
				return useSQL(p).bill(ctx, tx, o)
			})
		},
	},
}

func reportFailures[X any](txs library[X], audit *rheo.Stream) rheo.Handler {
	return txs.inTx(func(ctx context.Context, tx X, o order) error {
		err := txs.bill(ctx, tx, o)
		if err == nil {
			return nil
		}
		_, reportErr := audit.Append(ctx, failureReport(o))
		return errors.Join(err, reportErr)
	})
}
