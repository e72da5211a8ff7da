//go:build !at_4f3a7ce7

package programtest_test

import (
	"context"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/ent/ent"
)

// The build constraint leaves out a release whose NewTransactor doesn't accept ent's transactions.

func init() {
	programs = append(programs, outboxProgram("ent", sqlDatabases, useEnt))
}

func useEnt(p *process) library[*ent.Tx] {
	dialects := map[databaseKind]string{onPostgres: dialect.Postgres, onMySQL: dialect.MySQL, onSQLite: dialect.SQLite}
	orm := ent.NewClient(ent.Driver(entsql.OpenDB(dialects[p.kind], p.db)))
	insert := func(ctx context.Context, tx *ent.Tx, o order) error {
		return tx.Invoice.Create().SetID(o.ID).SetTotal(o.Total).Exec(ctx)
	}
	return library[*ent.Tx]{rheo.NewTransactor(p.db, orm.BeginTx, nil), p, insert, execSQL[*ent.Tx]}
}
