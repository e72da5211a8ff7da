package redisstore_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// newClient connects to a server. The client is closed after the test.
func newClient(tb testing.TB, url string) *redis.Client {
	tb.Helper()
	o, err := redis.ParseURL(url)
	if err != nil {
		tb.Fatal(err)
	}
	return closeLater(tb, redis.NewClient(o))
}

func newClusterClient(tb testing.TB, nodes *testservers.RedisNodes) *redis.ClusterClient {
	tb.Helper()
	return closeLater(tb, redis.NewClusterClient(&redis.ClusterOptions{Addrs: nodes.Addresses()}))
}

func closeLater[C redis.UniversalClient](tb testing.TB, client C) C {
	tb.Helper()
	tb.Cleanup(func() {
		if err := client.Close(); err != nil {
			tb.Error(err)
		}
	})
	return client
}

// prefixes counts the prefixes of this process. Each test has its own, because others use the same server, even other processes
// if the environment names one.
var prefixes atomic.Int64

func newPrefix() string { return fmt.Sprintf("test%d-%d", os.Getpid(), prefixes.Add(1)) }

// leaseDuration is the duration of all leases, unless a test chooses another.
const leaseDuration = 30 * time.Second

// subject is a store under test. Most tests use its stream "orders".
type subject struct {
	*redisstore.Store
	client *rheo.Client
	orders *rheo.Stream
	redis  redis.UniversalClient
	prefix string
}

// newSubject opens a store on the server that most tests share.
func newSubject(tb testing.TB, o redisstore.Options) *subject {
	tb.Helper()
	return openSubject(tb, newClient(tb, testservers.Redis(tb).URL()), o)
}

func openSubject(tb testing.TB, client redis.UniversalClient, o redisstore.Options) *subject {
	tb.Helper()
	o.Prefix = cmp.Or(o.Prefix, newPrefix())
	s := &subject{Store: redisstore.New(client, &o), redis: client, prefix: o.Prefix}
	s.client = rheo.New(s.Store, nil)
	s.orders = s.client.Stream("orders")
	tb.Cleanup(func() {
		if err := s.Close(); err != nil {
			tb.Error(err)
		}
	})
	return s
}

// createStream creates a stream with groups.
func (s *subject) createStream(tb testing.TB, name string, partitions int, groups ...string) {
	tb.Helper()
	stream, err := s.client.EnsureStream(tb.Context(), name, &rheo.StreamConfig{Partitions: partitions})
	if err != nil {
		tb.Fatal(err)
	}
	for _, g := range groups {
		if _, err := stream.EnsureGroup(tb.Context(), g, &rheo.GroupConfig{Ordering: rheo.OrderingNone}); err != nil {
			tb.Fatal(err)
		}
	}
}

// newEvents returns n events with a number in their payload.
func newEvents(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{Type: "numbered", Payload: fmt.Appendf(nil, `{"n":%d}`, i)}
	}
	return events
}

func (s *subject) appendEvents(tb testing.TB, events ...rheo.Event) []rheo.Event {
	tb.Helper()
	stored, err := s.orders.Append(tb.Context(), events...)
	if err != nil {
		tb.Fatal(err)
	}
	return stored
}

// appendDirectly appends events to partition 0 without the client, and returns how many the partition already had.
func (s *subject) appendDirectly(tb testing.TB, events ...rheo.Event) (stored []rheo.Event, duplicates int) {
	tb.Helper()
	complete := slices.Clone(events)
	for i := range complete {
		e := &complete[i]
		e.Stream = "orders"
		if e.Payload == nil {
			e.Payload = []byte("null")
		}
		if e.Timestamp.IsZero() {
			e.Timestamp = time.Now().UTC().Truncate(time.Microsecond)
		}
	}
	stored, duplicates, err := s.Append(tb.Context(), store.AppendRequest{Stream: "orders"}, complete)
	if err != nil {
		tb.Fatal(err)
	}
	return stored, duplicates
}

// fetchRequest returns a request for up to n events of the stream "orders".
func fetchRequest(group string, n int) store.FetchRequest {
	return store.FetchRequest{Stream: "orders", Group: group, Consumer: "consumer", Max: n, LeaseDuration: leaseDuration}
}

func (s *subject) fetchEvents(tb testing.TB, group string, n int) []*rheo.Delivery {
	tb.Helper()
	deliveries, _, err := s.Fetch(tb.Context(), fetchRequest(group, n))
	if err != nil {
		tb.Fatal(err)
	}
	return deliveries
}

func sequencesOf(deliveries []*rheo.Delivery) []int64 {
	sequences := make([]int64, len(deliveries))
	for i, d := range deliveries {
		sequences[i] = d.Sequence
	}
	return sequences
}

// settleRequest returns a request that ends the leases of deliveries, all in the same way.
func settleRequest(how store.Settlement, deliveries ...*rheo.Delivery) store.SettleRequest {
	r := store.SettleRequest{Stream: deliveries[0].Stream, Group: deliveries[0].Group}
	for _, d := range deliveries {
		how.Lease = d.Lease
		r.Settlements = append(r.Settlements, how)
	}
	return r
}

var acknowledge = store.Settlement{Outcome: store.Acknowledge}

func renewRequest(d time.Duration, deliveries ...*rheo.Delivery) store.RenewRequest {
	r := store.RenewRequest{Stream: deliveries[0].Stream, Group: deliveries[0].Group, LeaseDuration: d}
	for _, d := range deliveries {
		r.Leases = append(r.Leases, d.Lease)
	}
	return r
}

// joinErrors returns the errors of a request as one: that of the call, and that of each item.
func joinErrors(items []error, err error) error { return errors.Join(append(items, err)...) }
