package chaostest_test

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/jackc/pgx/v5"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// effect is a row that the application writes in a transaction.
type effect struct {
	Group string
	Event int   // its number
	At    int64 // when the handler ran, in microseconds
}

func (e effect) insert() string {
	return fmt.Sprintf("INSERT INTO effects VALUES ('%s', %d, %d)", e.Group, e.Event, e.At)
}

// transaction is an application's transaction in any of the databases.
type transaction struct {
	joined rheo.Tx // nil if the events are not in this database
	write  func(context.Context, effect) error
}

type txHandler func(context.Context, transaction, *rheo.Delivery) error

func (c *connection) hasTransactions() bool { return c.kind != redisStore && c.kind != fileStore }

func (c *connection) wrapSQL(tx *sql.Tx) transaction {
	joined := map[string]rheo.Tx{postgresStore: pgstore.SQLTx(tx), mysqlStore: mysqlstore.SQLTx(tx), sqliteStore: sqlitestore.SQLTx(tx)}
	return transaction{joined[c.kind], func(ctx context.Context, e effect) error { return errorOf(tx.ExecContext(ctx, e.insert())) }}
}

func (c *connection) writeDocument(ctx context.Context, e effect) error {
	return errorOf(c.mongo.Collection("effects").InsertOne(ctx, e))
}

// inTx commits unless work returns an error.
func (c *connection) inTx(ctx context.Context, work func(context.Context, transaction) error) error {
	if c.kind == mongoStore {
		session, err := c.mongo.Client().StartSession()
		if err != nil {
			return err
		}
		defer session.EndSession(ctx)
		return errorOf(session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
			return nil, work(ctx, transaction{mongostore.SessionTx(session), c.writeDocument})
		}))
	}
	tx, err := c.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after the commit
	if err := work(ctx, c.wrapSQL(tx)); err != nil {
		return err
	}
	return tx.Commit()
}

// handleInTx returns the store's transactional handler, or an inbox if it has none.
func (c *connection) handleInTx(handle txHandler) rheo.Handler {
	handleSQL := func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ struct{}) error {
		return handle(ctx, c.wrapSQL(tx), d)
	}
	switch c.kind {
	case postgresStore: // the events take turns, because each way checks the lease differently
		handlers := []rheo.Handler{c.handleInPgxTx(handle), c.handleInSQLTx(handleSQL), c.handleWithAckTx(handle)}
		return func(ctx context.Context, d *rheo.Delivery) error { return handlers[d.Sequence%3](ctx, d) }
	case mysqlStore, sqliteStore:
		return c.handleInSQLTx(handleSQL)
	case mongoStore:
		return mongostore.HandleSessionTx(c.mongo.Client(), func(ctx context.Context, d *rheo.Delivery, _ struct{}) error {
			return handle(ctx, transaction{mongostore.SessionTx(mongo.SessionFromContext(ctx)), c.writeDocument}, d)
		})
	}
	return inbox.HandleSQLTx(c.db, handleSQL)
}

func (c *connection) handleInSQLTx(handle func(context.Context, *sql.Tx, *rheo.Delivery, struct{}) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(c.db, c.db.BeginTx, nil), handle))
}

func (c *connection) handleInPgxTx(handle txHandler) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(c.pool), func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, _ struct{}) error {
		write := func(ctx context.Context, e effect) error { return errorOf(tx.Exec(ctx, e.insert())) }
		return handle(ctx, transaction{pgstore.PgxTx(tx), write}, d)
	}))
}

// handleWithAckTx manages the transaction itself, as the users of an ORM do.
func (c *connection) handleWithAckTx(handle txHandler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		return c.inTx(ctx, func(ctx context.Context, tx transaction) error {
			if err := handle(ctx, tx, d); err != nil {
				return err
			}
			return rheo.AckTx(ctx, tx.joined, d)
		})
	}
}

func (c *connection) createEffects(ctx context.Context) error {
	if c.kind == mongoStore {
		return c.mongo.CreateCollection(ctx, "effects")
	}
	if _, err := c.db.ExecContext(ctx, "CREATE TABLE effects (of_group varchar(20), event integer, handled_at bigint)"); err != nil {
		return err
	}
	return inbox.EnsureTable(ctx, c.db)
}

func (c *connection) countEffects(ctx context.Context) (n int64, err error) {
	if c.kind == mongoStore {
		return c.mongo.Collection("effects").CountDocuments(ctx, bson.D{})
	}
	err = c.db.QueryRowContext(ctx, "SELECT count(*) FROM effects").Scan(&n)
	return n, err
}

func (c *connection) readEffects(ctx context.Context) (effects []effect, err error) {
	if c.kind == mongoStore {
		cursor, err := c.mongo.Collection("effects").Find(ctx, bson.D{})
		if err == nil {
			err = cursor.All(ctx, &effects)
		}
		return effects, err
	}
	rows, err := c.db.QueryContext(ctx, "SELECT of_group, event, handled_at FROM effects")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var row effect
		if err := rows.Scan(&row.Group, &row.Event, &row.At); err != nil {
			return nil, err
		}
		effects = append(effects, row)
	}
	return effects, rows.Err()
}

func errorOf[T any](_ T, err error) error { return err }
