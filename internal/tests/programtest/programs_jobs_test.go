//go:build !at_e1662815 && !at_4f3a7ce7

package programtest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// These programs use Rheo as a job queue: with policies, middleware, periodic jobs and delayed jobs.

func init() { programs = append(programs, jobPrograms...) }

// withPolicy fails the test if the policy gives up, because no trouble is an order's fault.
func (p *process) withPolicy(policy rheo.Policy, handler rheo.Handler) rheo.Handler {
	policy.OnLastFailure = func(_ context.Context, d *rheo.Delivery, err error) error {
		p.t.Errorf("OnLastFailure was called for attempt %d: %v", d.Attempt, err)
		return nil
	}
	return rheo.Route(placed.HandleWith(handler).With(policy))
}

var jobPrograms = []program{
	{
		name: "a policy limits a transactional job", notices: exactlyOnce,
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			p.options.HandlerTimeout = 2 * time.Hour
			retryDelay := func(attempt int, _ error) time.Duration { return time.Duration(attempt) * shortDelay }
			return p.withPolicy(rheo.Policy{MaxAttempts: 20, Timeout: p.timeout, RetryDelay: retryDelay}, txs.inTx(txs.billAndPublish))
		},
	},
	{
		name: "a job with one attempt snoozes and works in steps",
		handler: func(p *process) rheo.Handler {
			txs := useBun(p)
			write := txs.inTx(txs.write)
			takeStep := func(ctx context.Context, d *rheo.Delivery) error {
				if d.Progress == "charged" {
					return write(ctx, d)
				}
				if err := p.charge(ctx); err != nil {
					return err
				}
				return rheo.Continue("charged")
			}
			return p.withPolicy(rheo.Policy{MaxAttempts: 1}, func(ctx context.Context, d *rheo.Delivery) error {
				err := takeStep(ctx, d)
				if rheo.IsFailure(err) && ctx.Err() == nil {
					return rheo.Release(shortDelay)
				}
				return err
			})
		},
	},
	{
		name: "middleware delays failures but not snoozes",
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			var snoozes sync.Map
			next := txs.inTx(func(ctx context.Context, tx *sql.Tx, o order) error {
				if _, ok := snoozes.LoadOrStore(o.ID, true); !ok {
					return rheo.Release(shortDelay)
				}
				return txs.bill(ctx, tx, o)
			})
			return func(ctx context.Context, d *rheo.Delivery) error {
				err := next(ctx, d)
				if rheo.IsFailure(err) {
					return rheo.RetryAfter(shortDelay, err)
				}
				return err
			}
		},
	},
	{
		name: "a periodic job runs at start",
		run: func(ctx context.Context, p *process) error {
			const period = 5 * 365 * 24 * time.Hour
			ctx, stop := context.WithCancel(ctx)
			repeatErr := make(chan error, 1)
			go func() {
				repeatErr <- p.notices.Repeat(ctx, "prune", rheo.StartingNow(rheo.Every(period)), rheo.Event{Type: "prune"})
			}()
			countRuns := func() int {
				runs, _ := rheo.Collect(p.notices.Query(context.WithoutCancel(ctx), rheo.Filter{Types: []string{"prune"}}, nil))
				return len(runs)
			}
			poll(p.t, func() bool { return countRuns() > 0 })

			txs := useSQL(p)
			err := rheo.NewConsumer(p.group, rheo.Route(p.route(txs.inTx(txs.bill))...), &p.options).Run(ctx)
			stop()
			err = errors.Join(err, <-repeatErr)
			if runs := countRuns(); runs != 1 {
				return fmt.Errorf("the periodic job has %d events, want 1", runs)
			}
			return err
		},
	},
	{
		name: "a request delays a job and shows its state",
		place: func(ctx context.Context, p *process, o order) error {
			job := rheo.ScheduledEvent{At: time.Now().Add(10 * shortDelay), Event: placed.New(o.Customer, o)}
			scheduled, err := p.orders.Schedule(ctx, job)
			if err != nil {
				return err
			}
			_, err = p.group.StateOf(ctx, scheduled[0].Event)
			return err
		},
		handler: func(p *process) rheo.Handler {
			txs := useSQL(p)
			return txs.inTx(txs.bill)
		},
	},
}
