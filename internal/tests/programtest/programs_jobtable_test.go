//go:build !at_daf73c01 && !at_e1662815 && !at_4f3a7ce7

package programtest_test

import (
	"context"
	"database/sql"
	"fmt"

	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// The build constraint leaves out the releases that have no package jobs.

func init() {
	usePreparedGORM := func(p *process) library[*gorm.DB] { return useGORMWith(p, &gorm.Config{PrepareStmt: true}) }
	programs = append(programs,
		jobTableProgram("pgx", only(onPgx), usePgx),
		jobTableProgram("sql", sqlDatabases, useSQL),
		jobTableProgram("queued sql", only(onSQLite), useQueuedSQL),
		jobTableProgram("sqlx", sqlDatabases, useSqlx),
		jobTableProgram("sqlc", only(onMySQL, onSQLite), useSqlc),
		jobTableProgram("GORM", sqlDatabases, useGORM),
		jobTableProgram("prepared GORM", sqlDatabases, usePreparedGORM),
		jobTableProgram("bun", sqlDatabases, useBun),
		jobTableProgram("ent", sqlDatabases, useEnt),
		program{
			name: "appended jobs share their customer's key in a job table", invoices: atLeastOnce,
			group: rheo.GroupConfig{Ordering: rheo.OrderingKey, Revision: 1},
			run: func(ctx context.Context, p *process) error {
				txs := useSQL(p)
				return runJobTable(ctx, p, txs, func(*jobs.Table[*sql.Tx]) jobWork {
					return func(ctx context.Context, _ *rheo.Delivery, o order) error {
						if err := p.charge(ctx); err != nil {
							return err
						}
						return txs.Run(ctx, func(tx *sql.Tx) error { return txs.write(ctx, tx, o) })
					}
				})
			},
		},
	)
}

type jobWork = func(context.Context, *rheo.Delivery, order) error

// jobTableProgram submits each order twice as a unique job, and bills it in a transaction that completes the job.
func jobTableProgram[X any](name string, on []databaseKind, use func(*process) library[X]) program {
	return program{
		name: name + " with a job table", on: on, notices: exactlyOnce,
		group: rheo.GroupConfig{Revision: 1},
		place: func(ctx context.Context, p *process, o order) error {
			txs := use(p)
			table, err := jobs.New(ctx, p.group, txs.Transactor, nil)
			if err != nil {
				return err
			}
			return txs.Run(ctx, func(tx X) error {
				for _, wantsNew := range []bool{true, false} {
					_, isNew, err := table.InsertTx(ctx, tx, jobs.Unique(placed.New(o.ID, o)), 0)
					if err != nil {
						return err
					}
					if isNew != wantsNew {
						return fmt.Errorf("the job is new: %v, want %v", isNew, wantsNew)
					}
				}
				return nil
			})
		},
		run: func(ctx context.Context, p *process) error {
			txs := use(p)
			return runJobTable(ctx, p, txs, func(table *jobs.Table[X]) jobWork {
				return rheo.InTx(txs.Transactor, func(ctx context.Context, tx X, _ *rheo.Delivery, o order) error {
					if err := txs.billAndPublish(ctx, tx, o); err != nil {
						return err
					}
					return table.CompleteTx(ctx, tx)
				})
			})
		},
	}
}

// runJobTable passes the library itself to jobs.New, as a program does that wraps its transactor.
func runJobTable[X any](ctx context.Context, p *process, txs library[X], newWork func(*jobs.Table[X]) jobWork) error {
	table, err := jobs.New[X](context.WithoutCancel(ctx), p.group, txs, nil)
	if err != nil {
		return err
	}
	bill := rheo.Route(jobs.Handle(table, placed, newWork(table), rheo.Policy{}))
	return table.Run(ctx, rheo.Route(p.route(bill)...), &p.options)
}
