// Shop is an order service for many tenants, on PostgreSQL. It combines the recipes of the guides. Start as many processes as you like:
//
//	go run ./examples/shop --database postgres://localhost/shop
//
// It creates its tables, and serves until you press Ctrl-C. Then play the tenant t-17:
//
//	curl -X PUT -d '{"cents": 1250}' http://127.0.0.1:8080/t-17/orders/o-1
//	curl -X PUT http://127.0.0.1:8080/t-17/orders/o-1/payment
//	curl -X PUT http://127.0.0.1:8080/t-17/orders/o-1/packed
//	curl http://127.0.0.1:8080/t-17/orders
//	go run ./examples/shop --database postgres://localhost/shop --cron
//	curl -X DELETE http://127.0.0.1:8080/t-17
//
// Each file has one subject:
//
//	main.go         migrations, and graceful shutdown
//	events.go       typed events, the upcasting of an old one, and the tenant in their metadata
//	orders.go       the outbox, and the timeout for the payment
//	lists.go        an ordered read model, and its rebuild
//	receipts.go     a rate limit for each tenant
//	shipping.go     a fan-in
//	webhooks.go     signed webhooks
//	invoices.go     a cron job, which drains its group and exits
//	offboarding.go  the erasure of a tenant
//	http.go         read-your-writes, and readiness
//
// Before a deploy, run it with --check. That says whether this version can read all stored orders.
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demo"
	"github.com/rheo-go/rheo/store/pgstore"
)

//go:embed schema.sql
var schema string

const (
	// databaseHandlers is the concurrency of each group whose handlers have a transaction. At 20 ms per transaction, that
	// is enough for 200 events per second.
	databaseHandlers = 4
	// poolSize leaves connections for requests even while all five of those groups work through a backlog.
	poolSize = 28
)

// config has what differs between deployments, and in tests.
type config struct {
	lists        []string              // the versions of the order list to keep; requests read the first
	patience     time.Duration         // how long a request waits for a group
	quota        rheo.Rate             // of receipts, for each tenant
	allowAddress func(netip.Addr) bool // of webhooks; nil allows only public addresses
	sendReceipt  func(ctx context.Context, d *rheo.Delivery, order OrderName) error
}

// shop is one process of the service.
type shop struct {
	config
	pool                                 *pgxpool.Pool
	txs                                  rheo.Transactor[pgx.Tx]
	orders, receipts, webhooks, erasures *rheo.Stream
	checkout, list                       *rheo.Group
	consumers                            map[string]*rheo.Consumer // by the name of their group
}

func main() { demo.Main(run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("shop", flag.ContinueOnError)
	url := flags.String("database", "", "the URL of a PostgreSQL database")
	address := flags.String("listen", "127.0.0.1:8080", "the address to serve")
	lists := flags.String("lists", "v1", "the versions of the order list to keep, such as v1,v2; requests read the first")
	check := flags.Bool("check", false, "only check that this version can read all stored orders")
	cron := flags.Bool("cron", false, "only write the invoices that are due")
	localWebhooks := flags.Bool("local-webhooks", false, "send webhooks only to this machine, to try them out")
	if err := flags.Parse(args); err != nil {
		return err
	}
	pool, err := openPool(ctx, *url)
	if err != nil {
		return err
	}
	defer pool.Close()
	store := pgstore.New(pool, nil)
	defer store.Close()
	client := rheo.New(store, nil)
	if *check {
		return checkStoredOrders(ctx, client.Stream("orders"), out)
	}
	if err := store.EnsureSchema(ctx); err != nil {
		return err
	}
	c := config{
		lists:       strings.Split(*lists, ","),
		patience:    2 * time.Second,
		quota:       rheo.Rate{Events: 100, Per: time.Minute},
		sendReceipt: printReceipt(log.New(out, "", 0)),
	}
	if *localWebhooks {
		c.allowAddress = netip.Addr.IsLoopback
	}
	s, err := newShop(ctx, client, pool, c)
	if err != nil {
		return err
	}
	if *cron {
		return s.runCronJob(ctx, out)
	}
	if err := s.addGroups(ctx); err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", *address)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "listening on http://%s\n", listener.Addr())
	return s.runUntilStopped(ctx, listener)
}

func openPool(ctx context.Context, url string) (*pgxpool.Pool, error) {
	if url == "" {
		return nil, errors.New("name a database: --database postgres://localhost/shop")
	}
	poolConfig, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	poolConfig.MaxConns = poolSize
	return pgxpool.NewWithConfig(ctx, poolConfig)
}

// newShop creates the tables and streams that do not exist yet.
func newShop(ctx context.Context, client *rheo.Client, pool *pgxpool.Pool, c config) (*shop, error) {
	s := &shop{config: c, pool: pool, txs: pgstore.NewTransactor(pool), consumers: make(map[string]*rheo.Consumer)}
	_, err := pool.Exec(ctx, schema)
	if err != nil {
		return nil, err
	}
	s.orders, err = client.EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 4, Revision: 1}) // kept forever, so that a list can be rebuilt
	if err != nil {
		return nil, err
	}
	forAMonth := &rheo.StreamConfig{MaxAge: 30 * 24 * time.Hour, Revision: 1}
	s.receipts, err = client.EnsureStream(ctx, "receipts", forAMonth)
	if err != nil {
		return nil, err
	}
	s.webhooks, err = client.EnsureStream(ctx, "webhooks", forAMonth)
	if err != nil {
		return nil, err
	}
	s.erasures, err = client.EnsureStream(ctx, "erasures", forAMonth)
	return s, err
}

// addGroups creates the groups of the service that do not exist yet, and a consumer for each.
func (s *shop) addGroups(ctx context.Context) error {
	return errors.Join(s.addCheckout(ctx), s.addLists(ctx), s.addMailer(ctx), s.addShipping(ctx), s.addCopier(ctx), s.addSender(ctx), s.addEraser(ctx))
}

func (s *shop) addConsumer(group *rheo.Group, handler rheo.Handler, concurrency int) {
	s.consumers[group.Name()] = rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{Concurrency: concurrency})
}

// runUntilStopped shuts down gracefully when ctx is cancelled. Requests wait for groups, so the consumers stop after the server.
func (s *shop) runUntilStopped(ctx context.Context, listener net.Listener) error {
	consuming, stopConsumers := context.WithCancel(context.WithoutCancel(ctx))
	all, serving := errgroup.WithContext(ctx)
	all.Go(func() error { return s.consume(consuming) })
	all.Go(func() error {
		defer stopConsumers() // after the last request
		return s.serve(serving, listener)
	})
	return all.Wait()
}

// consume runs all consumers, until ctx is cancelled or one of them fails.
func (s *shop) consume(ctx context.Context) error {
	return rheo.RunAll(ctx, slices.Collect(maps.Values(s.consumers))...)
}
