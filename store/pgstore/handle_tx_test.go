package pgstore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// beforeCommit is a tracer that runs before each commit is sent.
type beforeCommit func()

func (run beforeCommit) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if q.SQL == "commit" {
		run()
	}
	return ctx
}

func (beforeCommit) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// receiveOne returns a delivery that AckTx takes.
func (e effects) receiveOne() *rheo.Delivery {
	e.t.Helper()
	receiver := rheo.NewReceiver(e.Stream("orders").Group("g"), nil)
	e.t.Cleanup(func() { _ = receiver.Close() })
	deliveries, err := receiver.Receive(e.t.Context(), 1)
	if err != nil {
		e.t.Fatal(err)
	}
	return deliveries[0]
}

// newHandler returns a handler that has an effect, on a pool of its own.
func (e effects) newHandler(adjust func(*pgxpool.Config)) rheo.Handler {
	return pgstore.HandlePgxTx(newPool(e.t, e.url, adjust), func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, _ any) error {
		_, err := tx.Exec(ctx, "INSERT INTO effects VALUES ($1)", d.Sequence)
		return err
	})
}

func TestHandlePgxTxNeedsItsLease(t *testing.T) {
	t.Parallel()
	for name, adjust := range map[string]func(*pgxpool.Config){
		"defaults":        nil,
		"simple protocol": useSimpleProtocol,
		"serializable":    func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["default_transaction_isolation"] = "serializable" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEffects(t, 1)
			handle, lost := e.newHandler(adjust), e.receiveOne()
			if err := e.store.Seek(t.Context(), "orders", "g", []int64{0}); err != nil {
				t.Fatal(err)
			}
			checkError(t, "a handler whose lease was taken", handle(t.Context(), lost), rheo.ErrStaleLease)
			held := e.receiveOne()
			if err := handle(t.Context(), held); err != nil {
				t.Fatal(err)
			}
			checkError(t, "a second call", handle(t.Context(), held), rheo.ErrStaleLease)
			e.check(t, 1)
		})
	}
}

// No trigger checks the lease at this commit. So a call that takes the lease away must wait for it, and then find the event finished.
func TestHandlePgxTxKeepsItsLeaseUntilTheCommit(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 1)
	delivery, taken := e.receiveOne(), make(chan error, 1)
	handle := e.newHandler(func(c *pgxpool.Config) {
		c.ConnConfig.Tracer = beforeCommit(func() {
			go func() { taken <- e.settle(t.Context(), store.Settlement{Outcome: store.Retry, InTx: true}, delivery) }()
			waitUntil(t, "the retry waits or ends", func() bool { return len(taken) > 0 || e.hasWaitingSession() })
		})
	})
	err := handle(t.Context(), delivery)
	takeErr := <-taken
	// On a very slow machine, the server ends the transaction before its commit. Then the lease can be taken.
	if (err == nil) != errors.Is(takeErr, rheo.ErrStaleLease) || err != nil && takeErr != nil {
		t.Errorf("the handler returned %v, and the retry %v", err, takeErr)
	}
	if err == nil {
		e.check(t, 1)
	}
}

// A process that stops before its commit must not hold up the group for long.
func TestHandlePgxTxStopsBeforeTheCommit(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 1)
	handle := e.newHandler(func(c *pgxpool.Config) {
		c.ConnConfig.Tracer = beforeCommit(func() {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if err := e.store.Seek(ctx, "orders", "g", []int64{0}); err != nil {
				t.Error(err)
			}
		})
	})
	if err := handle(t.Context(), e.receiveOne()); err == nil {
		t.Error("the transaction has committed without its lease")
	}
	commit(t, e.mustHandle(t, e.mustFetch(t, "orders", "g", 1)[0]))
	e.check(t, 1)
}
