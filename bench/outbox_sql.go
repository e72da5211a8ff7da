package bench

import (
	"context"
	"database/sql"
	"errors"

	wsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"

	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// openSQLOutbox creates the tables of a subject in a database of MySQL or SQLite.
type openSQLOutbox func(context.Context, *Outbox, *sql.DB) (publisher[*sql.Tx], error)

func inMySQL(server Server, open openSQLOutbox) func(context.Context, *Outbox) error {
	return func(ctx context.Context, o *Outbox) error {
		db, err := openMySQL(ctx, server)
		if err != nil {
			return err
		}
		o.closers = append(o.closers, db)
		return o.useSQL(ctx, db.pool, open)
	}
}

func inSQLite(open openSQLOutbox) func(context.Context, *Outbox) error {
	return func(ctx context.Context, o *Outbox) error {
		db, err := Modernc.open(o.dir)
		if err != nil {
			return err
		}
		db.SetMaxOpenConns(2) // Rheo watches with one. Writers take turns on the other, because in the file they would sleep.
		o.closers = append(o.closers, db)
		return o.useSQL(ctx, db, open)
	}
}

func (o *Outbox) useSQL(ctx context.Context, db *sql.DB, open openSQLOutbox) error {
	if _, err := db.ExecContext(ctx, createOrders); err != nil {
		return err
	}
	publish, err := open(ctx, o, db)
	o.place = func(ctx context.Context, order int64, payload []byte) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, "INSERT INTO orders VALUES (?, 1)", order)
		if err == nil {
			err = publish(ctx, tx, order, payload)
		}
		if err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
	return err
}

func openRheoMySQLOutbox(ctx context.Context, o *Outbox, db *sql.DB) (publisher[*sql.Tx], error) {
	appendTx, err := o.useRheo(ctx, mysqlstore.New(db, nil))
	return func(ctx context.Context, tx *sql.Tx, order int64, payload []byte) error {
		return appendTx(ctx, mysqlstore.SQLTx(tx), order, payload)
	}, err
}

func openRheoSQLiteOutbox(ctx context.Context, o *Outbox, db *sql.DB) (publisher[*sql.Tx], error) {
	appendTx, err := o.useRheo(ctx, sqlitestore.New(db, nil))
	return func(ctx context.Context, tx *sql.Tx, order int64, payload []byte) error {
		return appendTx(ctx, sqlitestore.SQLTx(tx), order, payload)
	}, err
}

func openWatermillMySQLOutbox(_ context.Context, o *Outbox, db *sql.DB) (publisher[*sql.Tx], error) {
	schema := wsql.DefaultMySQLSchema{}
	return func(_ context.Context, tx *sql.Tx, _ int64, payload []byte) error {
		return publishMessage(wsql.TxFromStdSQL(tx), schema, payload)
	}, o.useWatermill(wsql.BeginnerFromStdSQL(db), schema, wsql.DefaultMySQLOffsetsAdapter{})
}

func openPlainSQLOutbox(idType string) openSQLOutbox {
	return func(ctx context.Context, _ *Outbox, db *sql.DB) (publisher[*sql.Tx], error) {
		_, err := db.ExecContext(ctx, "CREATE TABLE outbox (id "+idType+" PRIMARY KEY, payload BLOB)")
		return func(ctx context.Context, tx *sql.Tx, _ int64, payload []byte) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO outbox (payload) VALUES (?)", payload)
			return err
		}, err
	}
}
