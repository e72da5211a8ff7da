package pgstore_test

import (
	"context"
	"errors"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// recovery is less than the 15s for which pgxpool keeps the place of a lost connection, and much more than a new connection needs.
const recovery = 10 * time.Second

// openSmallPool opens a store with four connections that go through a proxy, and a second store without a proxy. By default, pgxpool has
// four connections on a small machine.
func openSmallPool(t *testing.T, o pgstore.Options, shouldPing bool) (behind, direct *database, proxy *testservers.Proxy) {
	t.Helper()
	tier.Ordinary(t)
	address := migrated.Database(t)
	proxy = newProxy(t, address)
	behind = openDatabase(t, proxy.URL(t, address), o, func(c *pgxpool.Config) {
		c.MaxConns = 4
		c.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return shouldPing }
	})
	t.Cleanup(proxy.Cut) // closing the pool need not wait for lost connections
	return behind, openDatabase(t, address, o, nil), proxy
}

// openAllConnections makes the pool open all of its connections, and returns when they are idle.
func openAllConnections(t *testing.T, pool *pgxpool.Pool) {
	t.Helper()
	var conns []*pgxpool.Conn
	for range pool.Config().MaxConns {
		conn, err := pool.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		conn.Release()
	}
}

// If the network is silent, as in a failover to another machine, all connections of the pool are lost. After the first interrupted
// calls, the others must not use these connections, nor wait for their places in the pool.
func TestPoolAfterSilence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		shouldPing bool // the pool checks connections before it returns them
		calls      int  // that are interrupted
	}{
		{"idle connections", false, 1},
		{"idle connections with checks", true, 1},
		{"busy connections", false, 8},
		{"busy connections with checks", true, 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d, _, proxy := openSmallPool(t, pgstore.Options{WithoutNotify: true}, c.shouldPing)
			d.createStream(t, "orders", 1)
			openAllConnections(t, d.pool)
			read := func(limit time.Duration) error {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				_, err := d.store.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1})
				return err
			}
			proxy.Silence()
			var calls sync.WaitGroup
			for range c.calls {
				calls.Go(func() {
					if err := read(time.Second); !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("a call in the silence returned %v", err)
					}
				})
			}
			calls.Wait()
			proxy.EndSilence()
			if err := read(recovery); err != nil {
				t.Errorf("after the silence: %v; %d of 4 connections are in use", err, d.pool.Stat().AcquiredConns())
			}
		})
	}
}

// A consumer goes on after a silence, although its old connections never answer. `make trouble` measures how soon.
func TestConsumerAfterSilence(t *testing.T) {
	t.Parallel()
	d, direct, proxy := openSmallPool(t, pgstore.Options{}, true)
	group := d.createStream(t, "orders", 4, "g").Group("g")
	ctx, cancel := context.WithCancel(t.Context())
	var handled atomic.Int64
	handle := func(context.Context, *rheo.Delivery) error { handled.Add(1); return nil }
	var running sync.WaitGroup
	running.Go(func() {
		if err := rheo.NewConsumer(group, handle, nil).Run(ctx); err != nil {
			t.Error(err)
		}
	})
	defer running.Wait()
	defer cancel()
	// handleMore appends events without the proxy, and waits until the consumer has handled as many.
	handleMore := func() {
		t.Helper()
		want := handled.Load() + 100
		if _, err := direct.Stream("orders").Append(ctx, numberedEvents(100)...); err != nil {
			t.Fatal(err)
		}
		await.Until(t, "the consumer handles more", func() bool { return handled.Load() >= want })
	}
	handleMore()
	proxy.Silence()
	<-time.After(3 * time.Second) // as long as a failover
	proxy.EndSilence()
	handleMore()
}

// The connection that listens for the events of other processes notices that it is lost.
func TestHintsAfterSilence(t *testing.T) {
	t.Parallel()
	d, direct, proxy := openSmallPool(t, pgstore.Options{}, true)
	d.createStream(t, "orders", 1)
	hints, stop := d.store.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	proxy.Silence()
	proxy.EndSilence()
	waitForHint(t, "the end of the silence", hints)
	if _, err := direct.Stream("orders").Append(t.Context(), rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	waitForHint(t, "an append", hints)
}

// The connection of an interrupted call does not end soon, as on a server that is very busy. But another connection answers, so the pool must
// keep it: new ones would give the server even more to do.
func TestPoolOfBusyServer(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	address := testservers.Postgres(t).Database(t)
	proxy := newProxy(t, address)
	through, err := url.Parse(proxy.URL(t, address))
	if err != nil {
		t.Fatal(err)
	}
	var useProxy atomic.Bool // for the next connection
	d := openDatabase(t, address, pgstore.Options{WithoutNotify: true}, func(c *pgxpool.Config) {
		c.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
		dial := c.ConnConfig.DialFunc
		c.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			if useProxy.Swap(false) {
				address = through.Host
			}
			return dial(ctx, network, address)
		}
	})
	t.Cleanup(proxy.Cut)
	d.createStream(t, "orders", 1)
	acquire := func() *pgxpool.Conn {
		t.Helper()
		conn, err := d.pool.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	// Even a good connection may answer too late on a slow machine, so this can take several rounds.
	await.Until(t, "the pool keeps the connection that answers", func() bool {
		good := acquire()
		idle := d.pool.AcquireAllIdle(t.Context())
		useProxy.Store(true)
		slow := acquire()
		id := good.Conn().PgConn().PID()
		for _, conn := range append(idle, good, slow) { // the pool returns the last one first
			conn.Release()
		}
		proxy.Silence()
		defer proxy.EndSilence()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := d.store.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1}); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a call on the silent connection returned %v", err)
		}
		next := acquire()
		defer next.Release()
		return next.Conn().PgConn().PID() == id
	})
}
