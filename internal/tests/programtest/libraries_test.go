package programtest_test

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/mysqldialect"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/dialect/sqlitedialect"
	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/sqlc/queries"
	"github.com/rheo-go/rheo/store/pgstore"
)

const insertInvoice = "INSERT INTO invoices (order_id, total) VALUES (?, ?)"

// library is a transactor as the guide creates it, together with the shop's statements in that SQL library.
type library[X any] struct {
	rheo.Transactor[X]
	process *process
	insert  func(ctx context.Context, tx X, o order) error
	exec    func(ctx context.Context, tx X, statement string) error
}

// write stores an order's invoice and reserves its items, which is where a deadlock strikes.
func (l library[X]) write(ctx context.Context, tx X, o order) error {
	if err := l.insert(ctx, tx, o); err != nil {
		return err
	}
	return l.process.onReserve(ctx, func(statement string) error { return l.exec(ctx, tx, statement) })
}

// bill writes before it charges, so that a failed charge leaves something to roll back.
func (l library[X]) bill(ctx context.Context, tx X, o order) error {
	if err := l.write(ctx, tx, o); err != nil {
		return err
	}
	return l.process.charge(ctx)
}

// billAndPublish is like bill, and also publishes the order's notice in the transaction.
func (l library[X]) billAndPublish(ctx context.Context, tx X, o order) error {
	if err := l.process.notices.AppendTx(ctx, l.Tx(tx), notice(o)); err != nil {
		return err
	}
	return l.bill(ctx, tx, o)
}

// inTx returns a handler that calls handle through [rheo.InTx].
func (l library[X]) inTx(handle func(ctx context.Context, tx X, o order) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(l.Transactor, func(ctx context.Context, tx X, _ *rheo.Delivery, o order) error {
		return handle(ctx, tx, o)
	}))
}

// outboxProgram returns the program of the guide on transactions. It publishes each order in a transaction, and
// handles it in another one that also publishes the notice.
func outboxProgram[X any](name string, on []databaseKind, use func(*process) library[X]) program {
	return program{
		name: name + " with an outbox", on: on, notices: exactlyOnce,
		group: rheo.GroupConfig{Ordering: rheo.OrderingKey, Revision: 1},
		place: func(ctx context.Context, p *process, o order) error {
			txs := use(p)
			return txs.Run(ctx, func(tx X) error { return p.orders.AppendTx(ctx, txs.Tx(tx), placed.New(o.Customer, o)) })
		},
		handler: func(p *process) rheo.Handler {
			txs := use(p)
			return txs.inTx(txs.billAndPublish)
		},
	}
}

type sqlExecer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

func execSQL[X sqlExecer](ctx context.Context, tx X, statement string) error {
	_, err := tx.ExecContext(ctx, statement)
	return err
}

func useSQL(p *process) library[*sql.Tx] {
	insert := func(ctx context.Context, tx *sql.Tx, o order) error {
		_, err := tx.ExecContext(ctx, p.rebind(insertInvoice), o.ID, o.Total)
		return err
	}
	return library[*sql.Tx]{rheo.NewTransactor(p.db, p.db.BeginTx, nil), p, insert, execSQL[*sql.Tx]}
}

func usePgx(p *process) library[pgx.Tx] {
	insert := func(ctx context.Context, tx pgx.Tx, o order) error {
		_, err := tx.Exec(ctx, p.rebind(insertInvoice), o.ID, o.Total)
		return err
	}
	exec := func(ctx context.Context, tx pgx.Tx, statement string) error {
		_, err := tx.Exec(ctx, statement)
		return err
	}
	return library[pgx.Tx]{pgstore.NewTransactor(p.pool), p, insert, exec}
}

func useSqlx(p *process) library[*sqlx.Tx] {
	db := sqlx.NewDb(p.db, p.driver)
	insert := func(ctx context.Context, tx *sqlx.Tx, o order) error {
		_, err := tx.NamedExecContext(ctx, "INSERT INTO invoices (order_id, total) VALUES (:order_id, :total)", o)
		return err
	}
	return library[*sqlx.Tx]{rheo.NewTransactor(db.DB, db.BeginTxx, nil), p, insert, execSQL[*sqlx.Tx]}
}

// sqlcTx is the transaction type of examples/sqlc, whose generated statements don't work on PostgreSQL.
type sqlcTx struct {
	*sql.Tx
	*queries.Queries
}

func useSqlc(p *process) library[sqlcTx] {
	begin := func(ctx context.Context, options *sql.TxOptions) (sqlcTx, error) {
		tx, err := p.db.BeginTx(ctx, options)
		return sqlcTx{tx, queries.New(tx)}, err
	}
	insert := func(ctx context.Context, tx sqlcTx, o order) error {
		return tx.AddInvoice(ctx, queries.AddInvoiceParams{OrderID: o.ID, Total: int64(o.Total)})
	}
	return library[sqlcTx]{rheo.NewTransactor(p.db, begin, nil), p, insert, execSQL[sqlcTx]}
}

func useBun(p *process) library[bun.Tx] {
	var db *bun.DB
	switch p.kind {
	case onMySQL:
		db = bun.NewDB(p.db, mysqldialect.New())
	case onSQLite:
		db = bun.NewDB(p.db, sqlitedialect.New())
	default:
		db = bun.NewDB(p.db, pgdialect.New())
	}
	insert := func(ctx context.Context, tx bun.Tx, o order) error {
		_, err := tx.NewInsert().Model(&o).ModelTableExpr("invoices").Exec(ctx)
		return err
	}
	txs := rheo.NewTransactor(db.DB, db.BeginTx, func(tx bun.Tx) rheo.SQLExecutor { return tx.Tx })
	return library[bun.Tx]{txs, p, insert, execSQL[bun.Tx]}
}

func useGORM(p *process) library[*gorm.DB] { return useGORMWith(p, &gorm.Config{}) }

func useGORMWith(p *process, config *gorm.Config) library[*gorm.DB] {
	var dialector gorm.Dialector
	switch p.kind {
	case onMySQL:
		dialector = mysql.New(mysql.Config{Conn: p.db})
	case onSQLite:
		dialector = sqlite.New(sqlite.Config{Conn: p.db})
	default:
		dialector = postgres.New(postgres.Config{Conn: p.db})
	}
	config.Logger = logger.Discard
	db, err := gorm.Open(dialector, config)
	if err != nil {
		p.t.Errorf("cannot open GORM: %v", err)
	}
	begin := func(ctx context.Context, options *sql.TxOptions) (*gorm.DB, error) {
		tx := db.WithContext(ctx).Begin(options)
		return tx, tx.Error
	}
	insert := func(_ context.Context, tx *gorm.DB, o order) error { return tx.Table("invoices").Create(&o).Error }
	exec := func(_ context.Context, tx *gorm.DB, statement string) error { return tx.Exec(statement).Error }
	txs := rheo.NewTransactor(p.db, begin, func(tx *gorm.DB) rheo.SQLExecutor { return tx.Statement.ConnPool })
	return library[*gorm.DB]{txs, p, insert, exec}
}
