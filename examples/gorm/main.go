// Gorm is a small but complete service: a clinic's appointment book, with three consumer groups, metrics, the dashboard
// and graceful shutdown. It uses SQLite unless you give it the URL of a MySQL or PostgreSQL database:
//
//	go run ./examples/gorm
//	go run ./examples/gorm --database mysql://app:secret@localhost:3306/clinic
//	go run ./examples/gorm --database postgres://localhost/clinic
//
// Book an appointment, move it, and cancel it:
//
//	curl -d '{"patient": "alice", "at": "2030-05-06T09:00:00Z"}' http://127.0.0.1:8080/appointments
//	curl -X PATCH -d '{"at": "2030-05-08T14:00:00Z"}' http://127.0.0.1:8080/appointments/1
//	curl -X DELETE http://127.0.0.1:8080/appointments/1
//
// The dashboard is at /rheo/, the metrics are at /metrics, and the readiness probe is at /ready.
//
// Start reading at appointments.go, which publishes the events, and groups.go, which handles them.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	otelprometheus "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"golang.org/x/sync/errgroup"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/rheootel"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("clinic", flag.ExitOnError)
	url := flags.String("database", "sqlite:clinic.db", "sqlite:FILE, mysql://... or postgres://...")
	address := flags.String("listen", "127.0.0.1:8080", "the address to serve")
	if err := flags.Parse(args); err != nil {
		return err
	}

	// Requests have a pool of their own, so that a backlog of events cannot take their connections.
	requestDB, err := openDatabase(*url)
	if err != nil {
		return err
	}
	defer requestDB.pool.Close()
	workerDB, err := openDatabase(*url)
	if err != nil {
		return err
	}
	defer workerDB.pool.Close()
	store := workerDB.newStore()
	defer store.Close()
	if err := workerDB.migrate(ctx, store); err != nil {
		return err
	}

	observer, metrics, err := newMetrics()
	if err != nil {
		return err
	}
	client := rheo.New(store, &rheo.Options{Observer: observer})
	gauges, err := observer.RegisterGauges(client, &rheootel.GaugeOptions{AllGroups: true})
	if err != nil {
		return err
	}
	defer gauges.Unregister() //nolint:errcheck // the program is ending

	stream, err := client.EnsureStream(ctx, "appointments", &rheo.StreamConfig{MaxAge: 30 * 24 * time.Hour, Revision: 1})
	if err != nil {
		return err
	}
	w := &worker{txs: workerDB.txs, stream: stream, mail: log.New(out, "", 0)}
	consumers, err := w.newConsumers(ctx)
	if err != nil {
		return err
	}

	board := dashboard.New(client, nil)
	defer board.Close()
	mux := newRoutes(&calendar{txs: requestDB.txs, stream: stream})
	mux.Handle("/rheo/", board) // answers only this machine; to share it, add your login and set Options.Hosts
	mux.Handle("GET /metrics", metrics)
	mux.Handle("GET /ready", rheohttp.NewReadinessHandler(client))
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", *address)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "listening on http://%s\n", listener.Addr())

	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error { return rheo.RunAll(ctx, consumers...) })
	all.Go(func() error { return serve(ctx, listener, mux) })
	return all.Wait()
}

// newMetrics returns an observer for the client, and a handler that serves its metrics to Prometheus.
func newMetrics() (*rheootel.Observer, http.Handler, error) {
	registry := prometheus.NewRegistry()
	exporter, err := otelprometheus.New(otelprometheus.WithRegisterer(registry))
	if err != nil {
		return nil, nil, err
	}
	provider := metric.NewMeterProvider(metric.WithReader(exporter), metric.WithCardinalityLimit(100_000))
	return rheootel.New(&rheootel.Options{MeterProvider: provider}), promhttp.HandlerFor(registry, promhttp.HandlerOpts{}), nil
}
