package sqlitetest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/sqliteerr"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// openBundle opens a database whose BEGIN is "immediate" or "deferred".
func openBundle(t *testing.T, s setting, path, begin string) *bundle {
	t.Helper()
	db, err := sql.Open(s.driver, strings.Replace(s.dataSourceName(path), "_txlock=immediate", "_txlock="+begin, 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	b := &bundle{T: t, reader: createReader(t, db, rheo.GroupConfig{}), db: db}
	_, err = db.ExecContext(t.Context(), "CREATE TABLE IF NOT EXISTS invoices (id TEXT PRIMARY KEY)")
	b.noError(err)
	return b
}

// eachDriver runs f as a parallel subtest for each driver, in WAL mode.
func eachDriver(t *testing.T, f func(*testing.T, setting)) {
	t.Helper()
	for _, s := range settings() {
		if s.journal == "WAL" {
			t.Run(s.name, func(t *testing.T) {
				t.Parallel()
				f(t, s)
			})
		}
	}
}

func addInvoice(ctx context.Context, db sqlitestore.SQLExecutor, id string) error {
	_, err := db.ExecContext(ctx, "INSERT INTO invoices VALUES (?)", id)
	return err
}

// Requests, handlers, plain appends and plain statements all share one file, through one pool or two.
func TestQueuedTransactionsAllCommit(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	eachDriver(t, func(t *testing.T, s setting) {
		t.Helper()
		s.timeout = 60_000
		for _, begin := range []string{"immediate", "deferred"} {
			for _, size := range []int{1, 2, 0} {
				for _, pools := range []int{1, 2} {
					t.Run(fmt.Sprint(begin, ", ", pools, " pools of ", size), func(t *testing.T) {
						path := newPath(t)
						var bundles []*bundle
						for range pools {
							b := openBundle(t, s, path, begin)
							b.db.SetMaxOpenConns(size)
							bundles = append(bundles, b)
						}
						writeInEveryWay(bundles[0], bundles[pools-1])
					})
				}
			}
		}
	})
}

// writeInEveryWay uses the store of b, and the pool of other for its requests.
func writeInEveryWay(b, other *bundle) {
	const writers, rounds = 4, 10
	ctx, stop := context.WithCancel(b.Context())
	var consuming, writing sync.WaitGroup
	defer consuming.Wait()
	defer stop()
	check := func(err error) {
		if err != nil {
			b.Error(err)
		}
	}
	bill := rheo.InTx(sqlitestore.NewTransactor(b.db), func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ struct{}) error {
		if d.Attempt > 1 {
			b.Errorf("an attempt has failed: %s", d.LastError)
		}
		return addInvoice(ctx, tx, "handler "+d.ID)
	})
	consuming.Go(func() { check(rheo.NewConsumer(b.group, rheo.HandleJSON(bill), nil).Run(ctx)) })
	txs := sqlitestore.NewTransactor(other.db)
	for writer := range writers {
		writing.Go(func() {
			for round := range rounds {
				id := fmt.Sprint(writer, "-", round)
				check(txs.Run(ctx, func(tx *sql.Tx) error {
					return errors.Join(addInvoice(ctx, tx, "request "+id), b.stream.AppendTx(ctx, txs.Tx(tx), newEvent("request "+id)))
				}))
				_, err := b.stream.Append(ctx, newEvent("append "+id))
				check(err)
				check(addInvoice(ctx, b.db, "statement "+id))
			}
		})
	}
	writing.Wait()
	await.Until(b.T, "every write has its invoice", func() bool {
		var invoices int
		b.noError(b.db.QueryRowContext(ctx, "SELECT count(*) FROM invoices").Scan(&invoices))
		return invoices == 4*writers*rounds || b.Failed()
	})
}

// The writer sleeps in simulated time, so any sleep while the lock is free would show in the total.
func TestAppendTakesItsTurnBetweenRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const work = 30 * time.Millisecond
		b := openBundle(t, mattnWAL, newPath(t), "immediate")
		txs := sqlitestore.NewTransactor(b.db)
		request := func() error {
			return txs.Run(t.Context(), func(*sql.Tx) error { time.Sleep(work); return nil })
		}
		appendEvent := func() error {
			_, err := b.stream.Append(t.Context(), rheo.Event{})
			return err
		}
		start := time.Now()
		var running sync.WaitGroup
		for i, step := range []struct {
			run  func() error
			ends time.Duration
		}{{request, work}, {request, 2 * work}, {appendEvent, 2 * work}, {request, 3 * work}} {
			running.Go(func() {
				if err := step.run(); err != nil || time.Since(start) != step.ends {
					t.Errorf("step %d returned %v after %v, want nil after %v", i, err, time.Since(start), step.ends)
				}
			})
			synctest.Wait()
		}
		running.Wait()
	})
}

// A transaction whose BEGIN is deferred has its turn, but doesn't hold the lock until it writes.
func TestWritesInsideDeferredTransaction(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, s setting) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := openBundle(t, s, newPath(t), "deferred")
			ctx := t.Context()
			txs := sqlitestore.NewTransactor(b.db)
			b.noError(txs.Run(ctx, func(tx *sql.Tx) error {
				start := time.Now()
				_, err := b.stream.Append(ctx, rheo.Event{})
				b.noError(err)
				plain := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
				b.noError(plain.Run(ctx, func(tx *sql.Tx) error { return addInvoice(ctx, tx, "plain") }))
				if time.Since(start) > 0 {
					t.Errorf("writes that didn't opt in have waited %v for a free lock", time.Since(start))
				}
				b.noError(txs.Run(ctx, func(tx *sql.Tx) error { return addInvoice(ctx, tx, "nested") }))
				return b.stream.AppendTx(ctx, txs.Tx(tx), rheo.Event{})
			}))
			b.expectEvents(2)
		})
	})
}

func TestHandlerDoesNotQueueBehindItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBundle(t, mattnWAL, newPath(t), "deferred")
		txs := sqlitestore.NewTransactor(b.db)
		_, err := b.stream.Append(t.Context(), newEvent("order"))
		b.noError(err)
		handle := rheo.InTx(txs, func(ctx context.Context, _ *sql.Tx, _ *rheo.Delivery, _ struct{}) error {
			start := time.Now()
			err := txs.Run(ctx, func(tx *sql.Tx) error { return addInvoice(ctx, tx, "nested") })
			if err != nil || time.Since(start) > 0 {
				t.Errorf("the nested transaction returned %v after %v", err, time.Since(start))
			}
			return nil
		})
		_, err = rheo.NewConsumer(b.group, rheo.HandleJSON(handle), nil).Drain(t.Context())
		b.noError(err)
	})
}

func TestNestedTransactionGetsSQLitesError(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, s setting) {
		t.Helper()
		s.timeout = 10
		synctest.Test(t, func(t *testing.T) {
			txs := sqlitestore.NewTransactor(openBundle(t, s, newPath(t), "immediate").db)
			doNothing := func(*sql.Tx) error { return nil }
			err := txs.Run(t.Context(), func(*sql.Tx) error {
				short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
				defer cancel()
				if err := txs.Run(short, doNothing); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v, want the context's error", err)
				}
				return txs.Run(t.Context(), doNothing)
			})
			if !sqliteerr.IsLocked(err) {
				t.Errorf("got %v, want SQLITE_BUSY", err)
			}
		})
	})
}

func TestTransactorWithoutPool(t *testing.T) {
	t.Parallel()
	err := sqlitestore.NewTransactor(nil).Run(t.Context(), func(*sql.Tx) error { return nil })
	if !errors.Is(err, rheo.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
}
