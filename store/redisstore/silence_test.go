package redisstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/redisstore"
)

// newSilentSubject returns a store with idle connections that have all died without a word, as in a failover. It also returns a
// store with connections that work.
func newSilentSubject(t *testing.T, prepare func(*subject)) (silent, direct *subject) {
	t.Helper()
	server := testservers.Redis(t)
	proxy := testservers.NewProxy(t, server.Address())
	client := newClient(t, proxy.URL(t, server.URL()))
	silent = openSubject(t, client, redisstore.Options{})
	direct = openSubject(t, newClient(t, server.URL()), redisstore.Options{Prefix: silent.prefix})
	silent.createStream(t, "orders", 1, "g")
	prepare(silent)
	const idle = 5
	var conns []*redis.Conn
	for range idle {
		conn := client.Conn()
		if err := conn.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		if err := conn.Close(); err != nil { // it goes back to the pool
			t.Fatal(err)
		}
	}
	if n := client.PoolStats().IdleConns; n < idle {
		t.Fatalf("%d idle connections, want %d", n, idle)
	}
	proxy.Silence()
	proxy.EndSilence()
	return silent, direct
}

// After a call has timed out, the others do not have to try one dead connection after the other.
func TestDeadConnectionsAreDropped(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var s *subject
	var err error
	// On a slow machine, the time may be up before the call has sent anything.
	for limit := 50 * time.Millisecond; limit < 10*time.Second; limit *= 4 {
		s, _ = newSilentSubject(t, func(*subject) {})
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = s.orders.Append(ctx, rheo.Event{ID: "maybe"})
		cancel()
		if errors.Is(err, rheo.ErrAmbiguous) || !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	if !errors.Is(err, rheo.ErrAmbiguous) {
		t.Fatalf("on a dead connection: %v", err)
	}
	await.Until(t, "the dead connections are closed", func() bool {
		return s.redis.PoolStats().IdleConns == 0
	})
	s.appendEvents(t, rheo.Event{ID: "maybe"})
}

// A connection that waits for events notices that it is dead.
func TestHintsAfterASilence(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var hints <-chan struct{}
	s, direct := newSilentSubject(t, func(s *subject) {
		var stop func()
		hints, stop = s.Notify("orders")
		t.Cleanup(stop)
		awaitHint(t, "the beginning", hints)
	})
	awaitHint(t, "the silence", hints) // because the listener has connected again
	direct.appendEvents(t, rheo.Event{})
	awaitHint(t, "an append", hints)
	if events, err := rheo.Collect(s.orders.Query(t.Context(), rheo.Filter{}, nil)); err != nil || len(events) != 1 {
		t.Errorf("%d events, %v", len(events), err)
	}
}
