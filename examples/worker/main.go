// Worker handles orders in Kubernetes. It finishes its work when the pod is stopped, and has a health endpoint.
//
//	DATABASE_URL=postgres://localhost/shop go run ./worker
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store/pgstore"
)

type Order struct{ ID, Total int }

var (
	Placed    = rheo.NewType[Order]("order.placed")
	Cancelled = rheo.NewType[Order]("order.cancelled")
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Getenv("DATABASE_URL")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) error {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	defer pool.Close()
	store := pgstore.New(pool, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		return err
	}
	client := rheo.New(store, &rheo.Options{ProcessName: os.Getenv("POD_NAME")})
	orders, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxAge: 7 * 24 * time.Hour, Revision: 1})
	if err != nil {
		return err
	}
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{MaxAttempts: 20, Revision: 1})
	if err != nil {
		return err
	}
	handler := rheo.Route(Placed.Handle(billOrder), Cancelled.Handle(refundOrder))
	consumer := rheo.NewConsumer(billing, handler, &rheo.ConsumerOptions{Concurrency: 20, HandlerTimeout: 15 * time.Second})

	mux := http.NewServeMux()
	mux.Handle("GET /readyz", rheohttp.NewReadinessHandler(client))
	server := &http.Server{Addr: cmp.Or(os.Getenv("LISTEN"), ":8080"), Handler: mux, ReadHeaderTimeout: time.Second}
	defer server.Close()
	go func() { log.Print(server.ListenAndServe()) }()
	return consumer.Run(ctx)
}

func billOrder(_ context.Context, d *rheo.Delivery, order Order) error {
	if order.Total < 0 {
		return rheo.Reject(fmt.Errorf("order %d has a negative total", order.ID))
	}
	log.Printf("bill %s: %d", d.Key, order.Total)
	return nil
}

func refundOrder(_ context.Context, d *rheo.Delivery, order Order) error {
	log.Printf("refund %s: %d", d.Key, order.Total)
	return nil
}
