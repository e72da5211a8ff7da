// Worker is the service that the numbered guides in docs/README.md build. It takes orders over HTTP and bills them in
// transactions, in order for each customer.
//
//	DATABASE_URL=postgres://localhost/shop go run ./worker
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store/pgstore"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: cmp.Or(os.Getenv("LISTEN"), ":8080"), ReadHeaderTimeout: 5 * time.Second}
	if err := run(ctx, os.Getenv("DATABASE_URL"), server); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string, server *http.Server) error {
	pool, err := openPool(ctx, url, 12) // for Rheo and the handlers
	if err != nil {
		return err
	}
	defer pool.Close()
	store := pgstore.New(pool, &pgstore.Options{Prefix: "events.rheo_"})
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		return err
	}
	client := rheo.New(store, nil)

	requestPool, err := openPool(ctx, url, 10) // for your HTTP requests
	if err != nil {
		return err
	}
	defer requestPool.Close()
	if _, err := requestPool.Exec(ctx, schema); err != nil { // or use your migration tool
		return err
	}

	orders, err := client.EnsureStream(ctx, "orders", &rheo.StreamConfig{
		MaxAge:   30 * 24 * time.Hour,
		Revision: 1,
	})
	if err != nil {
		return err
	}
	billing, err := newBilling(ctx, pgstore.NewTransactor(pool), orders)
	if err != nil {
		return err
	}

	mux := http.NewServeMux()
	mux.Handle("POST /orders", postOrder(pgstore.NewTransactor(requestPool), orders))
	mux.Handle("GET /readyz", rheohttp.NewReadinessHandler(client))
	server.Handler = mux

	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return rheo.RunAll(ctx, billing) }) // list all your consumers here
	tasks.Go(func() error { return serve(ctx, server) })
	return tasks.Wait()
}

func postOrder(txs rheo.Transactor[pgx.Tx], orders *rheo.Stream) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var order Order
		if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err := placeOrder(r.Context(), txs, orders, order); err != nil {
			log.Print(err)
			http.Error(w, "cannot place the order", http.StatusInternalServerError)
		}
	}
}

// serve runs the server until ctx is cancelled, and then lets its requests finish.
func serve(ctx context.Context, server *http.Server) error {
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	return server.Shutdown(ctx)
}
