package guides

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func listOrder(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, order Order) error {
	_, err := tx.ExecContext(ctx, `INSERT INTO order_list (id, customer, total) VALUES (?, ?, ?)
		ON CONFLICT (id) DO UPDATE SET total = excluded.total`, order.ID, order.Customer, order.Total)
	return err
}

func placeAndWait(ctx context.Context, list *rheo.Group, order Order) (status int, err error) {
	stored, err := list.Stream().Append(ctx, Placed.New(order.Customer, order))
	if err != nil {
		return http.StatusServiceUnavailable, err
	}
	waiting, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := list.Wait(waiting, stored...); err != nil {
		return http.StatusAccepted, err // the order is placed, but the list does not show it yet
	}
	return http.StatusCreated, nil
}

func TestReadYourWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := newGroup(t, newOrders(t), "list")
		defer startConsumer(t, list, rheo.Route(Placed.Handle(billOrder)))()
		status, err := placeAndWait(t.Context(), list, Order{ID: "o-1", Total: 12})
		expect(t, fmt.Sprint(status, err), "201 <nil>")
		_, err = placeAndWait(t.Context(), list, Order{ID: "o-2", Total: -1})
		expect(t, errors.Is(err, rheo.ErrDeadLetter), "true")
		must(t, list.Pause(t.Context(), "repair", time.Time{}))
		status, err = placeAndWait(t.Context(), list, Order{ID: "o-3", Total: 12})
		expect(t, fmt.Sprint(status, errors.Is(err, context.DeadlineExceeded)), "202 true")
	})
}

// startConsumer runs a consumer until stop is called.
func startConsumer(t *testing.T, group *rheo.Group, handler rheo.Handler) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { expect(t, rheo.NewConsumer(group, handler, nil).Run(ctx), "<nil>") })
	return func() {
		cancel()
		running.Wait()
	}
}

func waitForRebuild(ctx context.Context, listV2 *rheo.Group) error {
	if err := listV2.WaitFor(ctx, rheo.End); err != nil {
		return err
	}
	info, err := listV2.Info(ctx)
	if err == nil && info.DeadLetters > 0 {
		return fmt.Errorf("the new table lacks %d events; see rheo dead-letters", info.DeadLetters)
	}
	return err
}

func seedList(ctx context.Context, db *sql.DB, orders *rheo.Stream) error {
	// From now on, the stream keeps its events for this group.
	config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}
	if _, err := orders.EnsureGroup(ctx, "list-v2", config); err != nil {
		return err
	}
	_, err := db.ExecContext(ctx, "INSERT INTO order_list_v2 (id, cents) SELECT id, 100 * total FROM order_list")
	return err
}

func listOrderV2(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, order OrderV2) error {
	_, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO order_list_v2 (id, cents) VALUES (?, ?)", order.ID, order.Cents)
	return err
}

// listShop has the old and the new table of the guide.
type listShop struct {
	db     *sql.DB
	client *rheo.Client
	orders *rheo.Stream
	list   *rheo.Group
	v1, v2 rheo.Handler
}

func newListShop(t *testing.T) *listShop {
	t.Helper()
	db, client := openShop(t, "orders")
	_, err := db.ExecContext(t.Context(), "CREATE TABLE order_list (id PRIMARY KEY, customer, total); CREATE TABLE order_list_v2 (id PRIMARY KEY, cents)")
	must(t, err)
	ctx, orders := t.Context(), client.Stream("orders")

	list, err := orders.EnsureGroup(ctx, "list", &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true})
	must(t, err)
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	handler := rheo.Route(Placed.Handle(rheo.InTx(txs, listOrder)))

	v2 := rheo.Route(PlacedV2.Handle(rheo.InTx(txs, listOrderV2)))
	return &listShop{db: db, client: client, orders: orders, list: list, v1: handler, v2: v2}
}

// place places an order, and waits until the table of the group has it.
func (s *listShop) place(t *testing.T, group *rheo.Group, id string) {
	t.Helper()
	ctx, db, orders, list := t.Context(), s.db, s.orders, group
	order := Order{ID: id, Customer: "alice", Total: 1}
	txs := rheo.NewTransactor(db, db.BeginTx, nil)

	placed := Placed.New(order.Customer, order)
	placed.ID = order.ID + "/placed"
	err := txs.Run(ctx, func(tx *sql.Tx) error {
		return orders.AppendTx(ctx, txs.Tx(tx), placed)
	})
	must(t, err)
	err = list.Wait(ctx, placed)
	must(t, err)
}

func (s *listShop) expectRows(t *testing.T, table, want string) {
	t.Helper()
	var ids string
	must(t, s.db.QueryRowContext(t.Context(), "SELECT coalesce(group_concat(id, ' '), '') FROM (SELECT id FROM "+table+" ORDER BY id)").Scan(&ids))
	expect(t, ids, want)
}

func TestListAfterAReplay(t *testing.T) {
	s := newListShop(t)
	must(t, publishPlaced(t.Context(), s.orders, Order{ID: "o-1"}))
	consumeAndReplay(t, s.list, s.v1, func() { s.expectRows(t, "order_list", "o-1") })
}

func TestRebuild(t *testing.T) {
	s := newListShop(t)
	stopOld := startConsumer(t, s.list, s.v1)
	defer stopOld()
	s.place(t, s.list, "o-1")

	listV2 := newGroup(t, s.orders, "list-v2") // step 1
	defer startConsumer(t, listV2, s.v2)()
	s.place(t, s.list, "o-2")
	s.expectRows(t, "order_list", "o-1 o-2")

	must(t, waitForRebuild(t.Context(), listV2)) // step 2
	s.expectRows(t, "order_list_v2", "o-1 o-2")

	stopOld() // step 3
	s.place(t, listV2, "o-3")

	must(t, s.list.Delete(t.Context())) // step 4
	s.place(t, listV2, "o-4")
	s.expectRows(t, "order_list_v2", "o-1 o-2 o-3 o-4")
}

func TestRebuildWithADeadLetter(t *testing.T) {
	list := newGroup(t, newOrders(t, 12, -1), "list-v2")
	rheotest.Consume(t, list, rheo.Route(Placed.Handle(billOrder)))
	expect(t, waitForRebuild(t.Context(), list), "the new table lacks 1 events; see rheo dead-letters")
}

func TestRebuildAfterRetention(t *testing.T) {
	s := newListShop(t)
	for _, id := range []string{"o-1", "o-2", "o-3"} {
		must(t, publishPlaced(t.Context(), s.orders, Order{ID: id}))
	}
	rheotest.Consume(t, s.list, s.v1)
	_, err := s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{MaxEvents: 1})
	must(t, err)
	_, err = s.orders.Trim(t.Context())
	must(t, err)
	must(t, publishPlaced(t.Context(), s.orders, Order{ID: "o-4"})) // the old table does not have it yet

	must(t, seedList(t.Context(), s.db, s.orders))
	expect(t, len(rheotest.Consume(t, s.orders.Group("list-v2"), s.v2)), "2")
	s.expectRows(t, "order_list_v2", "o-1 o-2 o-3 o-4")
}
