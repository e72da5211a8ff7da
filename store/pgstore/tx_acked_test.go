package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// effects is a database with a group "g" on the stream "orders", whose only partition has events, and a table of what handlers did.
type effects struct {
	*database
	t *testing.T
}

func newEffects(t *testing.T, events int) effects {
	t.Helper()
	d := openDatabase(t, migrated.Database(t), pgstore.Options{}, func(c *pgxpool.Config) { c.MaxConns = 40 })
	orders := d.createStream(t, "orders", 1, "g")
	if _, err := orders.Append(t.Context(), numberedEvents(events)...); err != nil {
		t.Fatal(err)
	}
	if _, err := d.pool.Exec(t.Context(), "CREATE TABLE effects (sequence bigint)"); err != nil {
		t.Fatal(err)
	}
	return effects{d, t}
}

// handle begins a transaction that has an effect and acknowledges the event. If that fails, it rolls back.
func (e effects) handle(ctx context.Context, level pgx.TxIsoLevel, delivery *rheo.Delivery) (pgx.Tx, error) {
	tx, err := e.pool.BeginTx(ctx, pgx.TxOptions{IsoLevel: level})
	if err != nil {
		return nil, err
	}
	e.t.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // the pool waits for it if the test has failed
	if _, err = tx.Exec(ctx, "INSERT INTO effects VALUES ($1)", delivery.Sequence); err == nil {
		err = e.ackTx(ctx, tx, delivery)
	}
	if err != nil {
		return nil, errors.Join(err, tx.Rollback(context.WithoutCancel(ctx)))
	}
	return tx, nil
}

func (e effects) mustHandle(t *testing.T, delivery *rheo.Delivery) pgx.Tx {
	t.Helper()
	tx, err := e.handle(t.Context(), pgx.ReadCommitted, delivery)
	if err != nil {
		t.Fatal(err)
	}
	return tx
}

func (e effects) ackTx(ctx context.Context, tx pgx.Tx, delivery *rheo.Delivery) error {
	bound, err := pgstore.PgxTx(tx).Bind(e.store)
	if err != nil {
		return err
	}
	settlement := store.Settlement{Lease: delivery.Lease, Outcome: store.Acknowledge}
	return joinErrors(bound.Settle(ctx, store.SettleRequest{Stream: "orders", Group: "g", Settlements: []store.Settlement{settlement}}))
}

// check fails the test unless each event had its effect once, the group has finished all, and no note is left.
func (e effects) check(t *testing.T, events int) {
	t.Helper()
	lag, err := e.lag(t.Context(), "orders", "g")
	if err != nil {
		t.Fatal(err)
	}
	var total, different, notes int
	row := e.pool.QueryRow(t.Context(), "SELECT count(*), count(DISTINCT sequence), (SELECT count(*) FROM rheo_noted) FROM effects")
	if err := row.Scan(&total, &different, &notes); err != nil {
		t.Fatal(err)
	}
	if total != events || different != events || lag != 0 || notes != 0 {
		t.Errorf("%d effects of %d events, lag %d, and %d notes are left; want %d, %d, 0 and 0", total, different, lag, notes, events, events)
	}
}

// waitForLock waits until a session of the database waits for another one.
func (e effects) waitForLock(t *testing.T) {
	t.Helper()
	await.Until(t, "a session waits for a lock", e.hasWaitingSession)
}

func (e effects) hasWaitingSession() (isWaiting bool) {
	err := e.pool.QueryRow(e.t.Context(), "SELECT EXISTS (SELECT FROM pg_stat_activity "+
		"WHERE datname = current_database() AND wait_event_type = 'Lock')").Scan(&isWaiting)
	return err == nil && isWaiting
}

// checkLost fails the test unless the commit has failed because the lease was lost.
func checkLost(t *testing.T, err error) {
	t.Helper()
	var server *pgconn.PgError
	if !errors.As(err, &server) || server.Code != "40001" {
		t.Errorf("the commit without a lease returned %v, want a serialization failure", err)
	}
}

// 16 transactions acknowledge events of one partition. None of them commits before all have done so, and before another consumer has
// fetched and finished an event.
func TestAcknowledgingTransactionsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	const transactions = 16
	e := newEffects(t, transactions+1)
	ctx, cancel := context.WithTimeout(t.Context(), patience) // if they wait for each other, that is forever
	defer cancel()
	deliveries := e.mustFetch(t, "orders", "g", transactions)
	open := make([]pgx.Tx, transactions)
	for i := range open {
		var err error
		if open[i], err = e.handle(ctx, pgx.ReadCommitted, deliveries[i]); err != nil {
			t.Fatal(err)
		}
	}
	last := e.mustFetch(t, "orders", "g", 1)[0]
	if err := errors.Join(e.renew(ctx, time.Minute, append(deliveries, last)...), e.acknowledge(ctx, last)); err != nil {
		t.Fatal(err)
	}
	for _, tx := range open {
		commit(t, tx)
	}
	e.check(t, transactions)
}

// The second transaction waits for the first one. It acknowledges the event only if the first one has rolled back.
func TestTwoTransactionsAcknowledgeOneEvent(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
		for _, isCommitted := range []bool{true, false} {
			t.Run(fmt.Sprint(level, " ", isCommitted), func(t *testing.T) {
				t.Parallel()
				e := newEffects(t, 1)
				delivery := e.mustFetch(t, "orders", "g", 1)[0]
				first, err := e.handle(t.Context(), level, delivery)
				if err != nil {
					t.Fatal(err)
				}
				result := make(chan error, 1)
				go func() {
					second, err := e.handle(t.Context(), level, delivery)
					if err == nil {
						err = second.Commit(t.Context())
					}
					result <- err
				}()
				e.waitForLock(t)
				if isCommitted {
					commit(t, first)
				} else if err := first.Rollback(t.Context()); err != nil {
					t.Fatal(err)
				}
				if err := <-result; (err != nil) != isCommitted {
					t.Errorf("the second transaction returned %v", err)
				}
				if third, err := e.handle(t.Context(), level, delivery); err == nil {
					t.Errorf("a third transaction could acknowledge the event: %v", third.Commit(t.Context()))
				}
				e.check(t, 1)
			})
		}
	}
}

// Somebody takes the lease away while the transaction is open. So its commit fails, and the event has its effect the next time.
func TestLeaseIsLostBeforeTheCommit(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, take := range map[string]func(e effects, delivery *rheo.Delivery) error{
		"expired": func(effects, *rheo.Delivery) error { return nil }, // the next fetch takes it
		"replay": func(e effects, delivery *rheo.Delivery) error {
			_, err := e.Stream("orders").Group("g").Replay(e.t.Context(), rheo.Filter{IDs: []string{delivery.ID}})
			return err
		},
		"seek": func(e effects, _ *rheo.Delivery) error {
			return e.store.Seek(e.t.Context(), "orders", "g", []int64{0})
		},
		"handler failed": func(e effects, delivery *rheo.Delivery) error {
			return e.settle(e.t.Context(), store.Settlement{Outcome: store.Retry, InTx: true}, delivery)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEffects(t, 1)
			lease := time.Minute
			if name == "expired" {
				lease = time.Microsecond
			}
			deliveries, err := e.fetch(t.Context(), "orders", "g", 1, lease)
			if err != nil || len(deliveries) != 1 {
				t.Fatalf("fetched %d events, %v", len(deliveries), err)
			}
			first := e.mustHandle(t, deliveries[0])
			if err := take(e, deliveries[0]); err != nil {
				t.Fatal(err)
			}
			again := e.mustFetch(t, "orders", "g", 1)[0]
			second := e.mustHandle(t, again)
			checkLost(t, first.Commit(t.Context()))
			commit(t, second)
			e.check(t, 1)
		})
	}
}

// The process is killed after the commit, so nobody tells the store that the handler has returned. Whoever takes the lease away
// finishes the event.
func TestProcessEndsAfterTheCommit(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 2)
	deliveries, err := e.fetch(t.Context(), "orders", "g", 2, time.Microsecond)
	if err != nil || len(deliveries) != 2 {
		t.Fatalf("fetched %d events, %v", len(deliveries), err)
	}
	commit(t, e.mustHandle(t, deliveries[0]))
	again := e.mustFetch(t, "orders", "g", 1)
	if again[0].Sequence != 2 {
		t.Errorf("event %d came again, want 2", again[0].Sequence)
	}
	commit(t, e.mustHandle(t, again[0]))
	if err := e.settle(t.Context(), store.Settlement{Outcome: store.Retry, InTx: true}, again[0]); !errors.Is(err, rheo.ErrStaleLease) {
		t.Errorf("a retry after the commit: %v, want a stale lease", err)
	}
	e.check(t, 2)
}

// After a rollback, the store does not finish the event, even if the handler has ignored the rollback.
func TestRollbackAfterAckTx(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 1)
	delivery := e.mustFetch(t, "orders", "g", 1)[0]
	if err := e.mustHandle(t, delivery).Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	if lag, err := e.lag(t.Context(), "orders", "g"); lag != 1 || err != nil {
		t.Errorf("lag %d, %v; want 1", lag, err)
	}
	commit(t, e.mustHandle(t, delivery))
	e.check(t, 1)
}

// Commits race with a handler that fails and with fetches of expired leases. Either the commit succeeds, or the event comes again.
func TestCommitsRaceWithLostLeases(t *testing.T) {
	t.Parallel()
	const events = 100
	e := newEffects(t, events)
	ctx := t.Context()
	again := make(chan *rheo.Delivery, events)
	fetchAgain := func() error {
		deliveries, err := e.fetch(ctx, "orders", "g", 1, time.Hour)
		for _, d := range deliveries {
			again <- d
		}
		return err
	}
	var commits, lost int
	for ; ; commits++ {
		lease, take := time.Microsecond, fetchAgain
		isReleased := commits%2 == 0
		if isReleased {
			lease = time.Hour
		}
		deliveries, err := e.fetch(ctx, "orders", "g", 1, lease)
		if err != nil {
			t.Fatal(err)
		}
		if len(deliveries) == 0 {
			break
		}
		if isReleased {
			take = func() error {
				err := e.settle(ctx, store.Settlement{Outcome: store.Release, InTx: true}, deliveries[0])
				if errors.Is(err, rheo.ErrStaleLease) {
					return nil // the commit was faster
				}
				return errors.Join(err, fetchAgain())
			}
		}
		tx := e.mustHandle(t, deliveries[0])
		var all sync.WaitGroup
		all.Go(func() {
			if err := take(); err != nil {
				t.Error(err)
			}
		})
		if err := tx.Commit(ctx); err != nil {
			checkLost(t, err)
			lost++
		}
		all.Wait()
		for len(again) > 0 {
			commit(t, e.mustHandle(t, <-again))
		}
	}
	t.Logf("%d of %d commits have lost the race", lost, commits)
	e.check(t, events)
}

// Somebody removes the event, the group or the stream. A transaction that has acknowledged an event before can no longer commit. The note of
// another one, whose process has ended after its commit, is removed.
func TestAcknowledgedEventIsRemoved(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, remove := range map[string]func(ctx context.Context, orders *rheo.Stream, ids []string) error{
		"event": func(ctx context.Context, orders *rheo.Stream, ids []string) error {
			_, err := orders.Erase(ctx, rheo.Filter{IDs: ids})
			return err
		},
		"group":  func(ctx context.Context, orders *rheo.Stream, _ []string) error { return orders.Group("g").Delete(ctx) },
		"stream": func(ctx context.Context, orders *rheo.Stream, _ []string) error { return orders.Delete(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEffects(t, 2)
			deliveries := e.mustFetch(t, "orders", "g", 2)
			commit(t, e.mustHandle(t, deliveries[0]))
			open := e.mustHandle(t, deliveries[1])
			if err := remove(t.Context(), e.Stream("orders"), []string{deliveries[0].ID, deliveries[1].ID}); err != nil {
				t.Fatal(err)
			}
			checkLost(t, open.Commit(t.Context()))
			var notes int
			if err := e.pool.QueryRow(t.Context(), "SELECT count(*) FROM rheo_noted").Scan(&notes); err != nil || notes != 0 {
				t.Errorf("%d notes are left, %v", notes, err)
			}
		})
	}
}

// Two streams have the same data, so the pending event of one has the ctid of the other's.
func TestPartitionedTablesKeepOtherPendingRows(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 1)
	e.createStream(t, "other", 1, "g")
	commit(t, e.mustHandle(t, e.mustFetch(t, "orders", "g", 1)[0]))
	runSQL(t, e.url, "SELECT rheo_append(name) FROM rheo_streams; ALTER TABLE rheo_pending ALTER serial SET GENERATED BY DEFAULT")
	e.partitionTable(t, "rheo_pending", "stream_id")
	if lag, err := e.lag(t.Context(), "orders", "g"); lag != 1 || err != nil { // it moves the pending event
		t.Errorf("lag %d, %v; want 1", lag, err)
	}
	if n := e.queryNumber(t, "SELECT count(*) FROM rheo_pending"); n != 1 {
		t.Errorf("rheo_pending has %d rows, want the one of the other stream", n)
	}
}
