package guides

import (
	"context"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

func commitOrder(ctx context.Context, pool *pgxpool.Pool, orders *rheo.Stream, order Order) error {
	txs := pgstore.NewTransactor(pool)
	err := txs.Run(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1, $2)", order.ID, order.Total)
		if err != nil {
			return err
		}
		placed := rheo.Event{Key: order.Customer, Payload: rheo.JSON(order)}
		return orders.AppendTx(ctx, txs.Tx(tx), placed)
	})
	return err
}

func billInOrder(ctx context.Context, txs rheo.Transactor[pgx.Tx], orders *rheo.Stream) error {
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		return err
	}
	bill := func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, order Order) error {
		const invoice = "INSERT INTO invoices VALUES ($1, $2) ON CONFLICT DO NOTHING"
		_, err := tx.Exec(ctx, invoice, order.ID, order.Total)
		return err // an error is retried, and only this customer's events wait
	}
	handler := rheo.HandleJSON(rheo.InTx(txs, bill))
	return rheo.NewConsumer(billing, handler, nil).Run(ctx)
}

func TestReasonForRheo(t *testing.T) {
	client, pool := pgstoretest.New(t, testservers.Postgres(t).Database(t))
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	_, err := pool.Exec(ctx, `CREATE TABLE orders (id text PRIMARY KEY, total int);
		CREATE TABLE invoices (order_id text PRIMARY KEY, due int)`)
	must(t, err)
	orders, err := client.EnsureStream(ctx, "orders", nil)
	must(t, err)
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	must(t, err)
	running.Go(func() { expect(t, billInOrder(ctx, pgstore.NewTransactor(pool), orders), "<nil>") })

	must(t, commitOrder(ctx, pool, orders, Order{ID: "o-1", Customer: "alice", Total: 12}))
	must(t, commitOrder(ctx, pool, orders, Order{ID: "o-2", Customer: "alice", Total: 30}))
	if commitOrder(ctx, pool, orders, Order{ID: "o-2", Customer: "alice", Total: 100}) == nil {
		t.Error("an order with the ID of another one has committed")
	}
	must(t, billing.WaitFor(ctx, rheo.End))
	var owed int
	must(t, pool.QueryRow(ctx, "SELECT sum(due) FROM invoices").Scan(&owed))
	expect(t, owed, "42")

	// The README invites a replay, which must restore a missing invoice without repeating the other.
	_, err = pool.Exec(ctx, "DELETE FROM invoices WHERE order_id = 'o-2'")
	must(t, err)
	_, err = billing.Replay(ctx, rheo.Filter{Keys: []string{"alice"}})
	must(t, err)
	must(t, billing.WaitFor(ctx, rheo.End))
	must(t, pool.QueryRow(ctx, "SELECT sum(due) FROM invoices").Scan(&owed))
	expect(t, owed, "42")
}

type Message struct{ To string }

var Welcome = rheo.NewType[Message]("welcome")

func sendWelcome(ctx context.Context, _ *rheo.Delivery, message Message) error {
	jobs.SetResult(ctx, "sent to "+message.To)
	return nil
}

func welcomeAlice(ctx context.Context, client *rheo.Client, txs rheo.Transactor[pgx.Tx]) error {
	mail, err := jobs.Open(ctx, client, txs, "mail", nil)
	if err != nil {
		return err
	}
	err = txs.Run(ctx, func(tx pgx.Tx) error {
		job := Welcome.New("alice", Message{To: "alice@example.org"})
		_, _, err = mail.InsertTx(ctx, tx, job, 0) // commits with your data
		return err
	})
	if err != nil {
		return err
	}
	welcome := Welcome.Handle(sendWelcome).With(rheo.Policy{MaxAttempts: 5})
	return mail.Run(ctx, rheo.Route(welcome), nil)
}

func TestJobOfTheReadme(t *testing.T) {
	client, pool := pgstoretest.New(t, testservers.Postgres(t).Database(t))
	txs := pgstore.NewTransactor(pool)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	mail, err := jobs.Open(ctx, client, txs, "mail", nil)
	must(t, err)
	running.Go(func() { expect(t, welcomeAlice(ctx, client, txs), "<nil>") })

	var succeeded []jobs.Job
	await.Until(t, "the job has succeeded", func() bool {
		succeeded, err = mail.List(ctx, jobs.Succeeded, 1)
		must(t, err)
		return len(succeeded) == 1
	})
	expect(t, succeeded[0].Result, "sent to alice@example.org")
}
