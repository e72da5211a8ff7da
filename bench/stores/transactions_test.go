package stores

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/pgstore"
)

// workload is what the application does for each event.
type workload struct {
	publish func(ctx context.Context, orders *rheo.Stream, order rheo.Event) error
	handle  rheo.Handler
}

var withoutTransactions = &workload{
	publish: func(ctx context.Context, orders *rheo.Stream, order rheo.Event) error {
		_, err := orders.Append(ctx, order)
		return err
	},
	handle: func(context.Context, *rheo.Delivery) error { return nil },
}

func inPgxTransactions(b *testing.B, pool *pgxpool.Pool) *workload {
	b.Helper()
	return inTransactions(b, pgstore.NewTransactor(pool), "$1", func(ctx context.Context, tx pgx.Tx, query string, args ...any) error {
		_, err := tx.Exec(ctx, query, args...)
		return err
	})
}

func inSQLTransactions(b *testing.B, db *sql.DB) *workload {
	b.Helper()
	return inTransactions(b, rheo.NewTransactor(db, db.BeginTx, nil), "?", func(ctx context.Context, tx *sql.Tx, query string, args ...any) error {
		_, err := tx.ExecContext(ctx, query, args...)
		return err
	})
}

// inTransactions inserts a row in the transaction that publishes an event, and another in the one that handles it.
func inTransactions[X any](
	b *testing.B, txs rheo.Transactor[X], placeholder string, exec func(ctx context.Context, tx X, query string, args ...any) error,
) *workload {
	b.Helper()
	for _, table := range []string{"orders", "invoices"} {
		create := fmt.Sprintf("CREATE TABLE %s (customer varchar(40))", table)
		must(b, txs.Run(b.Context(), func(tx X) error { return exec(b.Context(), tx, create) }))
	}
	publish := func(ctx context.Context, orders *rheo.Stream, order rheo.Event) error {
		return txs.Run(ctx, func(tx X) error {
			if err := exec(ctx, tx, "INSERT INTO orders VALUES ("+placeholder+")", order.Key); err != nil {
				return err
			}
			return orders.AppendTx(ctx, txs.Tx(tx), order)
		})
	}
	bill := func(ctx context.Context, tx X, d *rheo.Delivery, _ struct{}) error {
		return exec(ctx, tx, "INSERT INTO invoices VALUES ("+placeholder+")", d.Key)
	}
	return &workload{publish: publish, handle: rheo.HandleJSON(rheo.InTx(txs, bill))}
}

func inMongoTransactions(b *testing.B, db *mongo.Database) *workload {
	b.Helper()
	must(b, db.CreateCollection(b.Context(), "orders"))
	must(b, db.CreateCollection(b.Context(), "invoices"))
	insert := func(ctx context.Context, collection, customer string) error {
		_, err := db.Collection(collection).InsertOne(ctx, bson.M{"customer": customer})
		return err
	}
	publish := func(ctx context.Context, orders *rheo.Stream, order rheo.Event) error {
		session, err := db.Client().StartSession()
		if err != nil {
			return err
		}
		defer session.EndSession(ctx)
		_, err = session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
			if err := insert(ctx, "orders", order.Key); err != nil {
				return nil, err
			}
			return nil, orders.AppendTx(ctx, mongostore.SessionTx(session), order)
		})
		return err
	}
	bill := func(ctx context.Context, d *rheo.Delivery, _ struct{}) error { return insert(ctx, "invoices", d.Key) }
	return &workload{publish: publish, handle: mongostore.HandleSessionTx(db.Client(), bill)}
}
