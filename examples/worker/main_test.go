package main

import (
	"context"
	"log"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demotest"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

func TestWorker(t *testing.T) {
	t.Setenv("LISTEN", "127.0.0.1:0")
	url := testservers.Postgres(t).Database(t)
	out := demotest.NewOutput()
	log.SetOutput(out)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, url) }()

	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	store := pgstore.New(pool, nil)
	defer store.Close()
	if err := store.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	orders, err := rheo.New(store, nil).EnsureStream(t.Context(), "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = orders.Append(t.Context(),
		rheo.Event{Type: "order.placed", Key: "alice", Payload: rheo.JSON(Order{ID: 1, Total: 12})},
		rheo.Event{Type: "order.cancelled", Key: "bob", Payload: rheo.JSON(Order{ID: 2, Total: 7})})
	if err != nil {
		t.Fatal(err)
	}
	out.Await(t, "bill alice: 12", 1)
	out.Await(t, "refund bob: 7", 1)
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
