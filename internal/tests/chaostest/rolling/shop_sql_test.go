package rolling

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func (s *shop) openSQL(ctx context.Context, p place) error {
	db, err := sql.Open(p.Driver, p.DSN)
	if err != nil {
		return err
	}
	db.SetMaxIdleConns(20)
	db.SetConnMaxIdleTime(20 * time.Second) // less than wait_timeout
	table := &sqlCustomers{db: db, txs: rheo.NewTransactor(db, db.BeginTx, nil)}
	s.customers = table
	switch p.Store {
	case redisStore:
		s.store = redisstore.New(redis.NewClient(&redis.Options{Addr: p.Redis}), nil)
		s.handler = inbox.HandleSQLTx(db, insertEffectRow)
		return inbox.EnsureTable(ctx, db)
	case mysqlStore:
		store := mysqlstore.New(db, nil)
		s.store = store
		s.handler = mysqlstore.HandleSQLTx(db, insertEffectRow)
		return store.EnsureSchema(ctx)
	case sqliteStore:
		store := sqlitestore.New(db, nil)
		s.store = store
		s.handler = sqlitestore.HandleSQLTx(db, insertEffectRow)
		table.txs = newSQLiteTransactor(db)
		return store.EnsureSchema(ctx)
	default:
		store := pgstore.NewSQL(db, nil)
		s.store = store
		s.handler = pgstore.HandleSQLTx(db, insertEffectRow)
		return store.EnsureSchema(ctx)
	}
}

// sqlCustomers implements customerTable. Its statements have no parameters, because their syntax differs between the databases.
type sqlCustomers struct {
	db  *sql.DB
	txs rheo.Transactor[*sql.Tx]
}

func (t *sqlCustomers) readCustomer(ctx context.Context, id int) (customer, error) {
	return t.queryCustomer(ctx, fmt.Sprint("SELECT id, orders FROM customers WHERE id = ", id))
}

func (t *sqlCustomers) readLatestCustomer(ctx context.Context) (customer, error) {
	return t.queryCustomer(ctx, "SELECT id, orders FROM customers ORDER BY ordered_at DESC LIMIT 1")
}

func (t *sqlCustomers) queryCustomer(ctx context.Context, query string) (customer, error) {
	var c customer
	err := t.db.QueryRowContext(ctx, query).Scan(&c.ID, &c.Orders)
	return c, err
}

func (t *sqlCustomers) saveOrder(ctx context.Context, order fact, publish publishFunc) error {
	return t.txs.Run(ctx, func(tx *sql.Tx) error {
		const update = "UPDATE customers SET orders = orders + 1, ordered_at = %d WHERE id = %d AND orders = %d"
		result, err := tx.ExecContext(ctx, fmt.Sprintf(update, time.Now().UnixMicro(), order.Customer, order.Number-1))
		if err != nil {
			return err
		}
		updated, err := result.RowsAffected()
		if err != nil || updated == 0 {
			return err
		}
		return publish(ctx, t.txs.Tx(tx))
	})
}

// insertEffectRow adds a row each time that it is called. The table has no constraint that would hide a second effect.
func insertEffectRow(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, f fact) error {
	f = f.withTickTime(d)
	const insert = "INSERT INTO effects (consumer_group, type, customer, number) VALUES ('%s', '%s', %d, %d)"
	_, err := tx.ExecContext(ctx, fmt.Sprintf(insert, d.Group, f.Type, f.Customer, f.Number))
	return err
}
