package consumertest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
)

// emptyDatabase is a database/sql driver that has transactions and nothing else.
type emptyDatabase struct{}

func (emptyDatabase) Connect(context.Context) (driver.Conn, error) { return emptyDatabase{}, nil }
func (emptyDatabase) Driver() driver.Driver                        { return nil }
func (emptyDatabase) Prepare(string) (driver.Stmt, error)          { return nil, errors.ErrUnsupported }
func (emptyDatabase) Close() error                                 { return nil }
func (emptyDatabase) Begin() (driver.Tx, error)                    { return emptyDatabase{}, nil }
func (emptyDatabase) Commit() error                                { return nil }
func (emptyDatabase) Rollback() error                              { return nil }

// withEachQueue runs a test for each queue in which a handler can wait. Occupy keeps handlers from the database until
// its result is called.
func withEachQueue(t *testing.T, test func(b *testbed, db *sql.DB, occupy func() (free func()))) {
	t.Helper()
	for _, queue := range []string{"turn", "slot", "connection"} {
		t.Run(queue, func(t *testing.T) {
			t.Parallel()
			withPlainStore(t, func(b *testbed) {
				db := sql.OpenDB(emptyDatabase{})
				defer db.Close()
				if queue == "turn" {
					dbpool.TakeTurns(db)
				} else {
					db.SetMaxOpenConns(1)
				}
				test(b, db, func() func() {
					ctx, free := context.WithCancel(b.t.Context())
					work := func(*sql.Tx) error {
						<-ctx.Done()
						return nil
					}
					if queue == "connection" { // the application's own transaction
						go func() { _ = rheo.NewTransactor(db, db.BeginTx, nil).Run(ctx, work) }()
					} else {
						go func() { _ = storeparts.RunHandlerTx(ctx, db, nil, work) }()
					}
					b.pass(time.Second)
					return free
				})
			})
		})
	}
}

func TestQueueingForTheDatabaseCostsNoAttempt(t *testing.T) {
	t.Parallel()
	withEachQueue(t, func(b *testbed, db *sql.DB, occupy func() func()) {
		var calls, handled atomic.Int64
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			calls.Add(1)
			return storeparts.RunHandlerTx(ctx, db, d, func(*sql.Tx) error {
				b.pass(time.Millisecond)
				handled.Add(1)
				return nil
			})
		}, &rheo.ConsumerOptions{HandlerTimeout: 2 * time.Second}).stop()
		b.append(numbered("early", 10)...) // the circuit breaker learns how quick the handler is
		b.pass(time.Second)

		_, err := b.direct.Stream().Append(b.t.Context(), slices.Repeat([]rheo.Event{{Key: "alice"}}, 200)...)
		b.must(err)
		for range 8 {
			free := occupy()
			b.pass(5 * time.Second)
			free()
		}
		b.pass(5 * time.Second)
		for _, call := range b.store.Calls(faultstore.Settle) {
			if slices.ContainsFunc(call.Settlements, func(s store.Settlement) bool { return s.Held }) {
				b.t.Fatal("the circuit breaker has deferred an event")
			}
		}
		if calls.Load() != 210 || handled.Load() != 210 {
			b.t.Errorf("%d calls have handled %d events, want 210 of each", calls.Load(), handled.Load())
		}
	})
}

func TestHandlerTimeoutAppliesAfterQueueing(t *testing.T) {
	t.Parallel()
	withEachQueue(t, func(b *testbed, db *sql.DB, occupy func() func()) {
		worked := make(chan time.Duration, 100)
		free := occupy()
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			return storeparts.RunHandlerTx(ctx, db, d, func(*sql.Tx) error {
				began := time.Now()
				<-ctx.Done()
				worked <- time.Since(began)
				return ctx.Err()
			})
		}, &rheo.ConsumerOptions{HandlerTimeout: 2 * time.Second}).stop()
		b.append("e")
		b.pass(7 * time.Second)
		free()
		got := <-worked
		if got != 2*time.Second {
			b.t.Errorf("the handler had %v for its work, want 2s", got)
		}
	})
}

func TestQueueingBehindAHangingTransactionEnds(t *testing.T) {
	t.Parallel()
	withEachQueue(t, func(b *testbed, db *sql.DB, occupy func() func()) {
		defer occupy()()
		failed := make(chan error, 100)
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			err := storeparts.RunHandlerTx(ctx, db, d, func(*sql.Tx) error { return nil })
			failed <- err
			return err
		}, &rheo.ConsumerOptions{HandlerTimeout: 2 * time.Second}).stop()
		b.append("e")
		b.pass(10*time.Minute + 3*time.Second)
		if len(failed) != 1 {
			b.t.Fatalf("%d calls have ended, want 1", len(failed))
		}
		if err := <-failed; !errors.Is(err, context.Canceled) {
			b.t.Errorf("the call has ended with the error %v", err)
		}
	})
}
