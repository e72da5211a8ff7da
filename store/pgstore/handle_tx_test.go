package pgstore_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// beforeCommit is a tracer that runs before each commit is sent.
type beforeCommit func()

func (run beforeCommit) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.HasSuffix(q.SQL, "COMMIT") {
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
	return handleInTx(newPool(e.t, e.url, adjust), func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, _ any) error {
		_, err := tx.Exec(ctx, "INSERT INTO effects VALUES ($1)", d.Sequence)
		return err
	})
}

var handlerPools = map[string]func(*pgxpool.Config){
	"defaults":        func(*pgxpool.Config) {},
	"simple protocol": useSimpleProtocol,
	"serializable":    func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["default_transaction_isolation"] = "serializable" },
}

func TestTransactorNeedsItsLease(t *testing.T) {
	t.Parallel()
	for name, adjust := range handlerPools {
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

// A process that stops before its commit holds up nobody, and cannot commit when it goes on.
func TestTransactorStopsBeforeTheCommit(t *testing.T) {
	t.Parallel()
	for name, adjust := range handlerPools {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEffects(t, 1)
			handle := e.newHandler(func(c *pgxpool.Config) {
				adjust(c)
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
		})
	}
}

// The commit of the fourth event is lost. The fifth one follows it, so it must have no effect yet.
func TestTransactorKeepsTheOrder(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"defaults", "simple protocol"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, e := t.Context(), newEffects(t, 5)
			group := e.Stream("orders").Group("g")
			if err := group.SetOrdering(ctx, rheo.OrderingPartition); err != nil {
				t.Fatal(err)
			}
			receiver := rheo.NewReceiver(group, nil)
			defer receiver.Close()
			d, err := receiver.Receive(ctx, 5)
			if err != nil {
				t.Fatal(err)
			}
			// Event 2 follows an event that the receiver hasn't settled yet, and event 3 one that it has.
			handle := e.newHandler(handlerPools[name])
			if err := errors.Join(handle(ctx, d[0]), handle(ctx, d[1]), receiver.Settle(ctx, nil, d[:2]...), handle(ctx, d[2])); err != nil {
				t.Fatal(err)
			}
			lost, err := newPool(t, e.url, handlerPools[name]).Begin(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(rheo.AckTx(ctx, pgstore.PgxTx(lost), d[3]), lost.Rollback(ctx)); err != nil {
				t.Fatal(err)
			}
			checkError(t, "the handler of the next event", handle(ctx, d[4]), rheo.ErrStaleLease)
			var effects int
			if err := newPool(t, e.url, handlerPools[name]).QueryRow(ctx, "SELECT count(*) FROM effects").Scan(&effects); err != nil || effects != 3 {
				t.Errorf("%d effects, %v, want 3", effects, err)
			}
		})
	}
}
