//go:build !at_daf73c01 && !at_e1662815 && !at_4f3a7ce7

package programtest_test

import (
	"database/sql"

	"github.com/jmoiron/sqlx"

	"github.com/rheo-go/rheo/store/sqlitestore"
)

// The build constraint leaves out the releases in which SQLite has no transactor of its own.

func init() {
	programs = append(programs,
		outboxProgram("queued sql", only(onSQLite), useQueuedSQL),
		outboxProgram("queued sqlx", only(onSQLite), useQueuedSqlx),
	)
}

func useQueuedSQL(p *process) library[*sql.Tx] {
	txs := useSQL(p)
	txs.Transactor = sqlitestore.NewTransactor(p.db)
	return txs
}

func useQueuedSqlx(p *process) library[*sqlx.Tx] {
	db := sqlx.NewDb(p.db, p.driver)
	txs := useSqlx(p)
	txs.Transactor = sqlitestore.NewTransactorFor(db.DB, db.BeginTxx, nil)
	return txs
}
