package redisstore_test

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/redisstore"
)

// awaitHint fails the test if no hint comes.
func awaitHint(t *testing.T, after string, hints <-chan struct{}) {
	t.Helper()
	select {
	case <-hints:
	case <-time.After(patience):
		t.Fatalf("no hint after %s", after)
	}
}

func TestHintsFromAnotherProcess(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(testing.TB) redis.UniversalClient{
		"single server": func(tb testing.TB) redis.UniversalClient {
			tb.Helper()
			return newClient(tb, testservers.OwnRedis(tb).URL())
		},
		"cluster": func(tb testing.TB) redis.UniversalClient {
			tb.Helper()
			return newClusterClient(tb, testservers.OwnRedisCluster(tb, 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client := connect(t)
			s := openSubject(t, client, redisstore.Options{})
			other := openSubject(t, client, redisstore.Options{Prefix: s.prefix})
			s.createStream(t, "orders", 4)
			s.createStream(t, "refunds", 1)
			orders, stop := s.Notify("orders")
			defer stop()
			awaitHint(t, "the beginning", orders)
			appendTo := func(stream string) {
				t.Helper()
				if _, err := other.client.Stream(stream).Append(t.Context(), rheo.Event{}); err != nil {
					t.Fatal(err)
				}
			}
			for range 5 {
				appendTo("orders")
				awaitHint(t, "an append", orders)
			}
			refunds, stopRefunds := s.Notify("refunds")
			defer stopRefunds()
			awaitHint(t, "the beginning for a second stream", refunds)
			appendTo("refunds")
			awaitHint(t, "an append to the second stream", refunds)
			for len(orders) > 0 {
				<-orders
			}
			s.killBlockingReads(t)
			appendTo("orders")
			awaitHint(t, "an append after the connection was lost", orders)
		})
	}
}

// A consumer of a stream that does not exist must not take the hints from others.
func TestHintsBesideAMissingStream(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	other := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix})
	s.createStream(t, "orders", 1)
	_, stopMissing := s.Notify("missing")
	defer stopMissing()
	hints, stop := s.Notify("orders")
	defer stop()
	awaitHint(t, "the beginning", hints)
	other.appendEvents(t, rheo.Event{})
	awaitHint(t, "an append", hints)
}

// killBlockingReads ends the connections that wait in a blocking read.
func (s *subject) killBlockingReads(t *testing.T) {
	t.Helper()
	var servers []*redis.Client
	switch c := s.redis.(type) {
	case *redis.Client:
		servers = append(servers, c)
	case *redis.ClusterClient:
		for _, address := range c.Options().Addrs {
			servers = append(servers, closeLater(t, redis.NewClient(&redis.Options{Addr: address})))
		}
	}
	await.Until(t, "a connection waits in a blocking read", func() bool {
		killed := 0
		for _, server := range servers {
			list, err := server.ClientList(t.Context()).Result()
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(list) {
				id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
				if strings.Contains(line, "cmd=xread ") {
					killed++
					if err := server.Do(t.Context(), "client", "kill", "id", id).Err(); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		return killed > 0
	})
}
