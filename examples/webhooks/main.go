// Webhooks tells 100 customers about each order of a shop. Ten of them are down, ten are slow, and ten answer 429. The program shows how
// long the others wait, disables the dead endpoints, and sends one of them what it has missed.
//
//	go run ./webhooks
//
// The file shop.go has what you need in your service. The rest plays the customers, on one server on this machine, and verifies each request
// with the library of Standard Webhooks. It uses SQLite and needs no other server.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"golang.org/x/sync/errgroup"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func main() { demo.Main(run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("webhooks", flag.ContinueOnError)
	orders := flags.Int("orders", 20, "how many orders to place, four in a second")
	allHealthy := flags.Bool("healthy", false, "make all customers healthy, to compare")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *orders < 1 {
		return errors.New("--orders must be at least 1")
	}
	directory, err := os.MkdirTemp("", "webhooks")
	if err != nil {
		return err
	}
	defer os.RemoveAll(directory) //nolint:errcheck // it is only temporary
	db, err := sql.Open("sqlite", filepath.Join(directory, "shop.db")+"?_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_txlock=immediate")
	if err != nil {
		return err
	}
	defer db.Close()
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		return err
	}
	s, err := newShop(ctx, db, rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}), out)
	if err != nil {
		return err
	}
	news := make(chan struct{}, 1)
	p := &play{shop: s, customers: newCustomers(news), news: news, orders: *orders}
	if *allHealthy {
		for _, c := range p.customers {
			c.kind = healthy
		}
	}
	return p.run(ctx)
}

// play runs the shop and its customers until each has what it can get.
type play struct {
	shop      *shop
	customers []*customer
	news      <-chan struct{}
	orders    int
}

func (p *play) run(ctx context.Context) error {
	s := p.shop
	send, err := rheohttp.NewWebhooks(s.findEndpoint, &rheohttp.WebhooksOptions{
		AllowAddress: netip.Addr.IsLoopback, // only because these customers run on this machine
	})
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	servers, err := p.signUp(ctx, "http://"+listener.Addr().String())
	if err != nil {
		return err
	}
	copier := rheo.NewConsumer(s.copier, rheo.HandleJSON(rheo.InTx(s.txs, s.copyEvent)), nil)
	sender := rheo.NewConsumer(s.sender, s.disableDead(send), &rheo.ConsumerOptions{Concurrency: 100})

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	all, ctx := errgroup.WithContext(ctx)
	server := &http.Server{Handler: servers, ReadHeaderTimeout: time.Minute}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	all.Go(func() error {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	all.Go(func() error { return rheo.RunAll(ctx, copier, sender) })
	all.Go(func() error {
		defer stop()
		return p.placeOrders(ctx)
	})
	return all.Wait()
}

// signUp adds an endpoint for each customer, and returns their servers.
func (p *play) signUp(ctx context.Context, address string) (http.Handler, error) {
	servers := http.NewServeMux()
	for _, c := range p.customers {
		secret, err := p.shop.addEndpoint(ctx, c.name, address+"/"+c.name)
		if err != nil {
			return nil, err
		}
		if c.verifier, err = standardwebhooks.NewWebhook(secret); err != nil {
			return nil, err
		}
		servers.Handle("/"+c.name, c)
	}
	return servers, nil
}

func (p *play) placeOrders(ctx context.Context) error {
	began := time.Now()
	ticker := time.NewTicker(time.Second / 4)
	defer ticker.Stop()
	for number := 1; number <= p.orders; number++ {
		if err := p.shop.placeOrder(ctx, Order{Number: number}); err != nil {
			return err
		}
		<-ticker.C
	}
	for _, k := range []kind{healthy, busy, slow} {
		if err := p.report(ctx, k); err != nil {
			return err
		}
	}
	return p.repairOne(ctx, began)
}

// report waits until the customers of a kind have all orders, and prints how long that took.
func (p *play) report(ctx context.Context, k kind) error {
	var all []time.Duration
	for _, c := range p.customers {
		if behaves, _, _ := c.state(); behaves != k {
			continue
		}
		delays, err := p.awaitOrders(ctx, c)
		if err != nil {
			return err
		}
		all = append(all, delays...)
	}
	if len(all) == 0 {
		return nil
	}
	slices.Sort(all)
	fmt.Fprintf(p.shop.out, "%d %s customers got %d webhooks in order: half within %v, 99 %% within %v\n",
		len(all)/p.orders, k, len(all), all[len(all)/2].Round(time.Millisecond), all[len(all)*99/100].Round(time.Millisecond))
	return nil
}

func (p *play) awaitOrders(ctx context.Context, c *customer) ([]time.Duration, error) {
	for {
		_, delays, err := c.state()
		if err != nil || len(delays) == p.orders {
			return delays, err
		}
		select {
		case <-p.news:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// repairOne waits until the dead endpoints are disabled. Then the server of the first one comes back, and gets what it has missed.
func (p *play) repairOne(ctx context.Context, since time.Time) error {
	if err := p.shop.sender.WaitFor(ctx, rheo.End); err != nil {
		return err
	}
	c := p.customers[0]
	c.change(func() { c.kind = healthy })
	n, err := p.shop.enableEndpoint(ctx, c.name, since)
	if err != nil {
		return err
	}
	if _, err := p.awaitOrders(ctx, c); err != nil {
		return err
	}
	fmt.Fprintf(p.shop.out, "%s is enabled, and has got its %d webhooks by a replay\n", c.name, n)
	return nil
}
