package guides

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

type StepDone struct{ Step string }

func joinSteps(txs rheo.Transactor[pgx.Tx], shipments *rheo.Stream) rheo.Handler {
	record := func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, done StepDone) error {
		inserted, err := tx.Exec(ctx, "INSERT INTO steps (order_id, step) VALUES ($1, $2) ON CONFLICT DO NOTHING", d.Key, done.Step)
		if err != nil || inserted.RowsAffected() == 0 {
			return err // a step that is reported again changes nothing
		}
		var steps int
		if err := tx.QueryRow(ctx, "SELECT count(*) FROM steps WHERE order_id = $1", d.Key).Scan(&steps); err != nil || steps != 3 {
			return err
		}
		ready := rheo.Event{ID: d.Key + "/ready", Type: "order.ready", Key: d.Key}
		return shipments.AppendTx(ctx, txs.Tx(tx), ready.CausedBy(d.Event))
	}
	return rheo.HandleJSON(rheo.InTx(txs, record))
}

func TestFanIn(t *testing.T) {
	ctx := t.Context()
	client, pool := pgstoretest.New(t, testservers.Postgres(t).Database(t))
	_, err := pool.Exec(ctx, "CREATE TABLE steps (order_id text, step text, PRIMARY KEY (order_id, step))")
	must(t, err)
	results, err := client.EnsureStream(ctx, "results", nil)
	must(t, err)
	shipments, err := client.EnsureStream(ctx, "shipments", nil)
	must(t, err)
	join, err := results.EnsureGroup(ctx, "join", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	must(t, err)
	handler := joinSteps(pgstore.NewTransactor(pool), shipments)
	for order, steps := range map[string][]string{"o-1": {"paid", "packed", "paid", "checked"}, "o-2": {"paid", "paid", "packed"}} {
		for _, step := range steps {
			must(t, appendPatiently(ctx, results, rheo.Event{Key: order, Payload: rheo.JSON(StepDone{Step: step})}))
		}
	}
	for range 2 { // the second time is a replay
		must(t, join.Seek(ctx, rheo.Beginning))
		rheotest.Consume(t, join, handler)
		expect(t, listIDs(t, shipments), "[o-1/ready]")
	}
}

var (
	StockReserved   = rheo.NewType[Order]("stock.reserved")
	PaymentTaken    = rheo.NewType[Order]("payment.taken")
	PaymentDeclined = rheo.NewType[Order]("payment.declined")

	errDeclined = errors.New("the card was declined")
)

func takePayment(orders *rheo.Stream, charge func(ctx context.Context, idempotencyKey string, cents int) error) rheo.Handler {
	return rheo.Route(StockReserved.Handle(func(ctx context.Context, d *rheo.Delivery, order Order) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		outcome := PaymentTaken.New(d.Key, order)
		err := charge(ctx, d.ID, order.Total)
		if errors.Is(err, errDeclined) {
			outcome = PaymentDeclined.New(d.Key, order)
		} else if err != nil {
			return err // the outcome is not known yet, so retry
		}
		outcome.ID = d.ID + "/payment"
		_, err = orders.Append(ctx, outcome.CausedBy(d.Event))
		return err
	}))
}

func TestSagaStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders := newOrders(t)
		payments, err := orders.EnsureGroup(t.Context(), "payments", &rheo.GroupConfig{Filter: rheo.Filter{Types: StockReserved.Names()}})
		must(t, err)
		must(t, appendPatiently(t.Context(), orders, StockReserved.New("o-1", Order{Total: 12}), StockReserved.New("o-2", Order{Total: 9000})))
		isDown := true
		handler := takePayment(orders, func(_ context.Context, _ string, cents int) error {
			switch {
			case cents > 100:
				return errDeclined
			case isDown:
				isDown = false
				return errors.New("connection refused")
			}
			return nil
		})
		for range 2 { // the second time is a replay
			must(t, payments.Seek(t.Context(), rheo.Beginning))
			rheotest.Consume(t, payments, handler)
			expect(t, rheotest.Payloads(t, orders, PaymentTaken), "[{  12}]")
			expect(t, rheotest.Payloads(t, orders, PaymentDeclined), "[{  9000}]")
		}
	})
}
