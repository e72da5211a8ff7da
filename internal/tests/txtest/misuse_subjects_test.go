package txtest_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/pgstore"
)

// This file gives every kind of transactional handler the same shape, for the table in misuse_test.go.

// givenTx is what a handler can do with the transaction that it was given.
type givenTx struct {
	write            func(test string) error // has one more effect
	execute          func(statement string) error
	commit, rollback func() error
	nest             func(deliveries ...*rheo.Delivery) error // begins a second transaction; nil without a transactor
	delivery         *rheo.Delivery
}

type txWork func(ctx context.Context, tx *givenTx) error

// txRunner is one way to run a handler in a transaction.
type txRunner struct {
	name string
	run  func(ctx context.Context, batch []*rheo.Delivery, work txWork) error
	// isBatch says that the runner gets two events at once.
	isBatch bool
	// commitsAck says that the handler's own commit includes the acknowledgement, which makes a retry safe.
	commitsAck bool
	// cannotNest says that the handler has no transactor.
	cannotNest bool
}

// misusedDatabase is a store with all of its runners.
type misusedDatabase struct {
	client       *rheo.Client
	runners      []txRunner
	countEffects func(t *testing.T) int
}

var misusedDatabases = map[string]func(t *testing.T) misusedDatabase{
	"PostgreSQL": func(t *testing.T) misusedDatabase {
		t.Helper()
		d := newDatabase(t)
		return misusedDatabase{d.Client, append(listLibraryRunners(t, d), listSQLRunners(t, d)...), d.countEffects}
	},
	"MySQL": func(t *testing.T) misusedDatabase {
		t.Helper()
		d := newMySQLDatabase(t)
		return misusedDatabase{d.Client, append(listLibraryRunners(t, d), listSQLRunners(t, d)...), d.countEffects}
	},
	"SQLite": func(t *testing.T) misusedDatabase {
		t.Helper()
		d := newSQLiteDatabase(t, "&_txlock=immediate&_busy_timeout=600000")
		return misusedDatabase{d.Client, listSQLRunners(t, d), d.countEffects}
	},
	"MongoDB": openMisusedMongo,
}

var effectCount atomic.Int64

func newGivenTx(execute func(string) error, commit, rollback func() error) *givenTx {
	write := func(test string) error {
		return execute(fmt.Sprintf("INSERT INTO effects (test, id) VALUES ('%s', '%d')", test, effectCount.Add(1)))
	}
	return &givenTx{write: write, execute: execute, commit: commit, rollback: rollback}
}

type endableTx interface {
	rheo.SQLExecutor
	Commit() error
	Rollback() error
}

func describeSQLTx[X endableTx](ctx context.Context, tx X) *givenTx {
	return newGivenTx(func(statement string) error { return execSQL(ctx, tx, statement) }, tx.Commit, tx.Rollback)
}

func newTransactorRunner[X any](name string, txs rheo.Transactor[X], describe func(context.Context, X) *givenTx) txRunner {
	run := func(ctx context.Context, batch []*rheo.Delivery, work txWork) error {
		return txs.Run(ctx, func(tx X) error {
			given := describe(ctx, tx)
			given.delivery = batch[0]
			given.nest = func(deliveries ...*rheo.Delivery) error {
				return txs.Run(ctx, func(X) error { return nil }, deliveries...)
			}
			return work(ctx, given)
		}, batch...)
	}
	return txRunner{name: name, run: run, isBatch: strings.HasSuffix(name, "batch"), commitsAck: name == "pgx"}
}

func listSQLRunners(t *testing.T, d *database) []txRunner {
	t.Helper()
	must(t, inbox.EnsureTable(t.Context(), d.db))
	runInbox := func(ctx context.Context, batch []*rheo.Delivery, work txWork) error {
		return inbox.HandleSQLTx(d.db, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ any) error {
			return work(ctx, describeSQLTx(ctx, tx))
		})(ctx, batch[0])
	}
	txs := rheo.NewTransactor(d.db, d.db.BeginTx, nil)
	return []txRunner{
		newTransactorRunner("sql", txs, describeSQLTx),
		newTransactorRunner("sql batch", txs, describeSQLTx),
		{name: "inbox", run: runInbox, commitsAck: true, cannotNest: true},
	}
}

func listLibraryRunners(t *testing.T, d *database) []txRunner {
	t.Helper()
	unwrapBun := func(tx bun.Tx) rheo.SQLExecutor { return tx.Tx }
	describeGORM := func(_ context.Context, tx *gorm.DB) *givenTx {
		return newGivenTx(func(statement string) error { return tx.Exec(statement).Error },
			func() error { return tx.Commit().Error }, func() error { return tx.Rollback().Error })
	}
	gormDB := d.openGORM(t, d.db, gorm.Config{Logger: logger.Discard})
	runners := []txRunner{
		newTransactorRunner("sqlx", rheo.NewTransactor(d.db, sqlx.NewDb(d.db, d.name).BeginTxx, nil), describeSQLTx),
		newTransactorRunner("bun", rheo.NewTransactor(d.db, bun.NewDB(d.db, d.forBun()).BeginTx, unwrapBun), describeSQLTx),
		newTransactorRunner("GORM", rheo.NewTransactor(d.db, beginGORM(gormDB), unwrapGORM), describeGORM),
	}
	if d.pool == nil {
		return runners
	}
	describePgx := func(ctx context.Context, tx pgx.Tx) *givenTx {
		execute := func(statement string) error {
			_, err := tx.Exec(ctx, statement)
			return err
		}
		return newGivenTx(execute, func() error { return tx.Commit(ctx) }, func() error { return tx.Rollback(ctx) })
	}
	txs := pgstore.NewTransactor(d.pool)
	return append(runners, newTransactorRunner("pgx", txs, describePgx), newTransactorRunner("pgx batch", txs, describePgx))
}

func openMisusedMongo(t *testing.T) misusedDatabase {
	t.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI(testservers.Mongo(t)))
	must(t, err)
	t.Cleanup(func() { must(t, client.Disconnect(context.WithoutCancel(t.Context()))) })
	db := client.Database(fmt.Sprint("misuse", time.Now().UnixNano()))
	s := mongostore.New(db, nil)
	t.Cleanup(func() { must(t, s.Close()) })
	must(t, s.EnsureSchema(t.Context()))
	must(t, db.CreateCollection(t.Context(), "effects"))
	effects := db.Collection("effects")
	run := func(ctx context.Context, batch []*rheo.Delivery, work txWork) error {
		return mongostore.HandleSessionTx(client, func(ctx context.Context, _ *rheo.Delivery, _ any) error {
			session := mongo.SessionFromContext(ctx)
			return work(ctx, &givenTx{
				write: func(test string) error {
					_, err := effects.InsertOne(ctx, bson.M{"test": test})
					return err
				},
				commit:   func() error { return session.CommitTransaction(ctx) },
				rollback: func() error { return session.AbortTransaction(ctx) },
			})
		})(ctx, batch[0])
	}
	return misusedDatabase{
		client:  rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}),
		runners: []txRunner{{name: "HandleSessionTx", run: run, cannotNest: true}},
		countEffects: func(t *testing.T) int {
			t.Helper()
			n, err := effects.CountDocuments(t.Context(), bson.M{"test": t.Name()})
			must(t, err)
			return int(n)
		},
	}
}
