package rolling

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"
)

// sqlDatabase implements database.
type sqlDatabase struct {
	*testing.T
	db       *sql.DB
	isSQLite bool
}

func openSQLDatabase(t *testing.T, at place) *sqlDatabase {
	t.Helper()
	db, err := sql.Open(at.Driver, at.DSN)
	noError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxIdleConns(0) // MariaDB closes idle connections
	d := &sqlDatabase{T: t, db: db, isSQLite: at.Store == sqliteStore}
	d.createTables()
	return d
}

func (d *sqlDatabase) createTables() {
	serial := "serial"
	if d.isSQLite {
		serial = "integer"
	}
	rows := make([]string, customers)
	for id := range rows {
		rows[id] = fmt.Sprintf("(%d, 0, 0)", id)
	}
	for _, statement := range []string{
		"CREATE TABLE customers (id integer PRIMARY KEY, orders bigint, ordered_at bigint)",
		"CREATE TABLE effects (id " + serial + " PRIMARY KEY, consumer_group text, type text, customer integer, number bigint)",
		"INSERT INTO customers VALUES " + strings.Join(rows, ", "),
	} {
		_, err := d.db.ExecContext(d.Context(), statement)
		noError(d.T, err)
	}
}

// beginBackup reads each of Rheo's tables in one snapshot, as pg_dump, mariadb-dump and VACUUM INTO do.
func (d *sqlDatabase) beginBackup() (end func()) {
	listTables := "SELECT table_name FROM information_schema.tables WHERE table_name LIKE 'rheo%' AND table_type = 'BASE TABLE'"
	if d.isSQLite {
		listTables = "SELECT name FROM sqlite_schema WHERE name LIKE 'rheo%' AND type = 'table'"
	}
	var tables []string
	d.query(listTables, func(rows *sql.Rows) error {
		var table string
		err := rows.Scan(&table)
		tables = append(tables, table)
		return err
	})
	tx, err := d.db.BeginTx(d.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	noError(d.T, err)
	for _, table := range tables {
		_, err := tx.ExecContext(d.Context(), "SELECT count(*) FROM "+table)
		noError(d.T, err)
	}
	return func() { noError(d.T, tx.Rollback()) }
}

// abortTransactions has nothing to do, because a SQL transaction ends with its connection.
func (d *sqlDatabase) abortTransactions(*process) {}

func (d *sqlDatabase) readOrders() map[int]int64 {
	orders := make(map[int]int64)
	d.query("SELECT id, orders FROM customers", func(rows *sql.Rows) error {
		var c customer
		err := rows.Scan(&c.ID, &c.Orders)
		orders[c.ID] = c.Orders
		return err
	})
	return orders
}

func (d *sqlDatabase) readEffects() []effect {
	var effects []effect
	d.query("SELECT consumer_group, type, customer, number FROM effects ORDER BY id", func(rows *sql.Rows) error {
		var e effect
		err := rows.Scan(&e.group, &e.Type, &e.Customer, &e.Number)
		effects = append(effects, e)
		return err
	})
	return effects
}

func (d *sqlDatabase) query(statement string, scan func(*sql.Rows) error) {
	rows, err := d.db.QueryContext(d.Context(), statement)
	noError(d.T, err)
	defer rows.Close()
	for rows.Next() {
		noError(d.T, scan(rows))
	}
	noError(d.T, rows.Err())
}
