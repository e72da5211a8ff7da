package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// This benchmark measures handlers that write to the database and finish their event in the same transaction. Such a
// transaction stays open while the handler works, so the figure shows whether handlers hold each other up.

// TxWorkload says what handlers do: each works for some time and changes a row, in the transaction that finishes its event.
type TxWorkload struct {
	Work     time.Duration
	Handlers int // at the same time, at most 60
}

const (
	txRows   = 10_000                 // enough that handlers rarely want the same one
	txWarmUp = 500 * time.Millisecond // before the measured time
	txTime   = 1500 * time.Millisecond
	txEvents = 10_000 // appended before each measurement, which is more than it finishes
)

// TxSubject is something that handles events in transactions. Close it after use.
type TxSubject struct {
	name string
	db   *database
	// append adds events to handle. It is nil if none are needed.
	append func(ctx context.Context, events []Event) error
	// handle runs handlers until ctx ends. Each calls work in a transaction, finishes its event in it, commits, and calls done.
	handle func(ctx context.Context, handlers int, work func(context.Context, pgx.Tx) error, done func()) error
	close  func() error
}

// Name returns what heads the line in the table.
func (s *TxSubject) Name() string { return s.name }

// Close ends everything that the subject has started.
func (s *TxSubject) Close() error { return errors.Join(s.close(), s.db.Close()) }

// OpenTxSubjects returns pgstore with some numbers of partitions, and two yardsticks.
func OpenTxSubjects(ctx context.Context, server Server) (all []*TxSubject, err error) {
	open := []func(context.Context, *TxSubject) error{openTxRheo(1), openTxRheo(8), openTxRheo(64), openTxBound, openTxRiver}
	for _, open := range open {
		s := &TxSubject{close: func() error { return nil }}
		if s.db, err = openDatabase(ctx, server); err != nil {
			return all, err
		}
		all = append(all, s)
		_, err := s.db.pool.Exec(ctx, "CREATE TABLE counters (id integer PRIMARY KEY, n integer NOT NULL)")
		if err == nil {
			_, err = s.db.pool.Exec(ctx, "INSERT INTO counters SELECT id, 0 FROM generate_series(1, $1) id", txRows)
		}
		if err := errors.Join(err, open(ctx, s)); err != nil {
			return all, err
		}
	}
	return all, nil
}

// Measure returns how many events a second the handlers finish.
func (s *TxSubject) Measure(ctx context.Context, w TxWorkload) (perSecond float64, err error) {
	if s.append != nil {
		if err := s.append(ctx, makeEvents(txEvents)); err != nil {
			return 0, err
		}
	}
	work := func(ctx context.Context, tx pgx.Tx) error {
		select {
		case <-time.After(w.Work):
		case <-ctx.Done():
			return ctx.Err()
		}
		_, err := tx.Exec(ctx, "UPDATE counters SET n = n + 1 WHERE id = $1", 1+rand.IntN(txRows))
		return err
	}
	var finished atomic.Int64
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- s.handle(running, w.Handlers, work, func() { finished.Add(1) }) }()
	<-time.After(txWarmUp)
	start := time.Now()
	before := finished.Load()
	<-time.After(txTime)
	perSecond = float64(finished.Load()-before) / time.Since(start).Seconds()
	stop()
	if err := <-ended; err != nil && ctx.Err() == nil {
		return 0, fmt.Errorf("bench: handling events with %s: %w", s.name, err)
	}
	return perSecond, ctx.Err()
}

func openTxRheo(partitions int) func(context.Context, *TxSubject) error {
	return func(ctx context.Context, s *TxSubject) error {
		s.name = fmt.Sprintf("rheo-%d", partitions)
		session, err := openRheo(ctx, pgstore.New(s.db.pool, nil), partitions)
		if err != nil {
			return err
		}
		s.close = session.Close
		s.append = session.Append
		s.handle = func(ctx context.Context, handlers int, work func(context.Context, pgx.Tx) error, done func()) error {
			handle := rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(s.db.pool), func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, _ any) error {
				return work(ctx, tx)
			}))
			return rheo.NewConsumer(session.stream.Group(rheoGroup), func(ctx context.Context, d *rheo.Delivery) error {
				err := handle(ctx, d)
				if err == nil {
					done()
				}
				return err
			}, &rheo.ConsumerOptions{Concurrency: handlers}).Run(ctx)
		}
		return session.Subscribe(ctx)
	}
}

// openTxBound has transactions that finish no event. No system can be faster.
func openTxBound(_ context.Context, s *TxSubject) error {
	s.name = "no events"
	s.handle = func(ctx context.Context, handlers int, work func(context.Context, pgx.Tx) error, done func()) error {
		workers := make([]worker, handlers)
		for i := range workers {
			workers[i] = func(ctx context.Context) error {
				for ctx.Err() == nil {
					err := pgx.BeginFunc(ctx, s.db.pool, func(tx pgx.Tx) error { return work(ctx, tx) })
					if err == nil {
						done()
					} else if ctx.Err() == nil {
						return err
					}
				}
				return nil
			}
		}
		return runWorkers(ctx, workers)
	}
	return nil
}

func openTxRiver(ctx context.Context, s *TxSubject) error {
	s.name = "river"
	if err := migrateRiver(ctx, s.db); err != nil {
		return err
	}
	driver := riverpgxv5.New(s.db.pool)
	client, err := river.NewClient(driver, &river.Config{Logger: discardLogs()})
	if err != nil {
		return err
	}
	s.append = (&riverSession{database: s.db, client: client}).Append
	s.handle = func(ctx context.Context, handlers int, work func(context.Context, pgx.Tx) error, done func()) error {
		workers := river.NewWorkers()
		river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[riverArgs]) error {
			err := pgx.BeginFunc(ctx, s.db.pool, func(tx pgx.Tx) error {
				if err := work(ctx, tx); err != nil {
					return err
				}
				_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
				return err
			})
			if err == nil {
				done()
			}
			return err
		}))
		client, err := river.NewClient(driver, &river.Config{
			Logger: discardLogs(), Workers: workers, FetchCooldown: riverCooldown, FetchPollInterval: riverPoll,
			Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: handlers}},
		})
		if err != nil {
			return err
		}
		if err := client.Start(context.WithoutCancel(ctx)); err != nil {
			return err
		}
		<-ctx.Done()
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), riverStop)
		defer cancel()
		return client.Stop(stopping)
	}
	return nil
}
