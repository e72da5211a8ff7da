package programtest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
)

// These programs differ in how they get their events, and in the outcomes that they return.

func init() { programs = append(programs, consumerPrograms...) }

const shortDelay = 20 * time.Millisecond

var consumerPrograms = []program{
	{
		name: "a plain handler appends after its commit", invoices: atLeastOnce, notices: atLeastOnce,
		group: rheo.GroupConfig{Ordering: rheo.OrderingKey},
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return rheo.HandleJSON(func(ctx context.Context, _ *rheo.Delivery, o order) error {
				if err := txs.Run(ctx, func(tx *sql.Tx) error { return txs.bill(ctx, tx, o) }); err != nil {
					return err
				}
				_, err := p.notices.Append(ctx, notice(o))
				return err
			})
		},
	},
	{
		name: "only some orders are acknowledged in their transaction", invoices: atLeastOnce,
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
				bill := func(tx *sql.Tx) error { return txs.bill(ctx, tx, o) }
				if d.Sequence%3 == 0 {
					return txs.Run(ctx, bill, d)
				}
				return txs.Run(ctx, bill)
			})
		},
	},
	{
		name: "middleware reports and wraps errors",
		handler: func(p *process) rheo.Handler {
			txs := useGORM(p)
			next := txs.inTx(txs.bill)
			return func(ctx context.Context, d *rheo.Delivery) error {
				err := next(ctx, d)
				if err == nil {
					return nil
				}
				_, reportErr := p.notices.Append(ctx, failureReport(order{ID: d.ID}))
				return fmt.Errorf("attempt %d: %w", d.Attempt, errors.Join(err, reportErr))
			}
		},
	},
	{
		name: "middleware sets a deadline",
		handler: func(p *process) rheo.Handler {
			txs := useBun(p)
			next := txs.inTx(txs.bill)
			return func(ctx context.Context, d *rheo.Delivery) error {
				ctx, cancel := context.WithTimeout(ctx, p.timeout)
				defer cancel()
				return next(ctx, d)
			}
		},
	},
	{
		name: "a handler panics on errors", on: only(onPgx),
		handler: func(p *process) rheo.Handler {
			txs := usePgx(p)
			return txs.inTx(func(ctx context.Context, tx pgx.Tx, o order) error {
				if err := txs.bill(ctx, tx, o); err != nil {
					panic(err)
				}
				return nil
			})
		},
	},
	{
		name: "a handler snoozes each order once", notices: exactlyOnce,
		handler: func(p *process) rheo.Handler {
			txs := useSqlx(p)
			var snoozed sync.Map
			return txs.inTx(func(ctx context.Context, tx *sqlx.Tx, o order) error {
				if _, ok := snoozed.LoadOrStore(o.ID, true); !ok {
					return rheo.Release(shortDelay)
				}
				return txs.billAndPublish(ctx, tx, o)
			})
		},
	},
	{
		name: "a handler reports a refusal and throttles", on: sqlServers,
		handler: func(p *process) rheo.Handler {
			txs := useBun(p)
			return txs.inTx(func(ctx context.Context, tx bun.Tx, o order) error {
				err := txs.bill(ctx, tx, o)
				if !errors.Is(err, errUnavailable) {
					return err
				}
				if _, err := p.notices.Append(ctx, failureReport(o)); err != nil {
					return err
				}
				return rheo.Throttle(shortDelay)
			})
		},
	},
	{
		name: "a handler chooses its retry delay under a concurrency limit", on: only(onPgx),
		group: rheo.GroupConfig{MaxConcurrent: 2},
		handler: func(p *process) rheo.Handler {
			txs := usePgx(p)
			return txs.inTx(func(ctx context.Context, tx pgx.Tx, o order) error {
				return rheo.RetryAfter(shortDelay, txs.bill(ctx, tx, o))
			})
		},
	},
	{
		name: "a job continues in a second step",
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			write := txs.inTx(txs.write)
			return func(ctx context.Context, d *rheo.Delivery) error {
				if d.Progress == "charged" {
					return write(ctx, d)
				}
				if err := p.charge(ctx); err != nil {
					return err
				}
				return rheo.Continue("charged")
			}
		},
	},
	{
		name:  "a batch shares one transaction",
		group: rheo.GroupConfig{Ordering: rheo.OrderingKey},
		run: func(ctx context.Context, p *process) error {
			txs := useGORM(p)
			p.options.BatchWait = shortDelay
			return rheo.NewBatchConsumer(p.group, func(ctx context.Context, batch []*rheo.Delivery) error {
				return txs.Run(ctx, func(tx *gorm.DB) error {
					return p.forEachOrder(ctx, batch, func(o order) error { return txs.bill(ctx, tx, o) })
				}, batch...)
			}, &p.options).Run(ctx)
		},
	},
	{
		name: "a batch's goroutines append after their commits", notices: exactlyOnce,
		run: func(ctx context.Context, p *process) error {
			txs := useSQL(p)
			handle := rheo.Route(p.route(rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
				if err := txs.Run(ctx, func(tx *sql.Tx) error { return txs.bill(ctx, tx, o) }, d); err != nil {
					return err
				}
				_, err := p.notices.Append(context.WithoutCancel(ctx), notice(o))
				return err
			}))...)
			p.options.BatchWait = shortDelay
			return rheo.NewBatchConsumer(p.group, func(ctx context.Context, batch []*rheo.Delivery) error {
				results := make(rheo.BatchErrors, len(batch))
				var workers sync.WaitGroup
				for i, d := range batch {
					workers.Go(func() { results[i] = handle(ctx, d) })
				}
				workers.Wait()
				return results
			}, &p.options).Run(ctx)
		},
	},
	{
		name: "a receiver pulls its events",
		run: func(ctx context.Context, p *process) error {
			txs := useBun(p)
			receiver := rheo.NewReceiver(p.group, &rheo.ReceiverOptions{LeaseDuration: p.options.LeaseDuration})
			defer receiver.Close()
			for {
				batch, err := receiver.Receive(ctx, 2)
				if ctx.Err() != nil {
					return nil // the process is shutting down
				}
				if err != nil {
					return err
				}
				err = txs.Run(ctx, func(tx bun.Tx) error {
					return p.forEachOrder(ctx, batch, func(o order) error { return txs.bill(ctx, tx, o) })
				}, batch...)
				_ = receiver.Settle(ctx, err, batch...) // after a rollback, the events are redelivered even if this fails
			}
		},
	},
}
