package redisstore_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// eventsFor returns events with numbers for each of three partitions.
func (*subject) eventsFor(first, last int) []rheo.Event {
	var events []rheo.Event
	for partition := range 3 {
		for n := first; n <= last; n++ {
			events = append(events, rheo.Event{ID: fmt.Sprint("event ", n), Partition: partition, Timestamp: newTestClock().now})
		}
	}
	return events
}

func TestErrorsTellTheTruth(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	cutoff.RunFaults(t, cutoff.FaultConfig{
		Faults: []cutoff.Fault{cutoff.ReplyLost, cutoff.HalfReplyLost, cutoff.DownAfterReply},
		Open: func(t *testing.T, cutter *cutoff.Cutter, clock *cutoff.Clock) rheo.Store {
			t.Helper()
			client := redis.NewClient(&redis.Options{
				Addr: server.Address(), Dialer: cutter.Dial, DialerRetries: 1, MaxRetryBackoff: time.Millisecond,
				PoolSize: 1000, // the driver stops dialing for a second after so many failures
			})
			return openSubject(t, closeLater(t, client), redisstore.Options{Prefix: "rheo", Clock: clock, WithoutBlockingReads: true}).Store
		},
	})
}

// openBehindProxy opens a store that reaches its server through a proxy.
func openBehindProxy(t *testing.T) (*subject, *testservers.Proxy) {
	t.Helper()
	server := testservers.OwnRedis(t)
	proxy := testservers.NewProxy(t, server.Address())
	o, err := redis.ParseURL(proxy.URL(t, server.URL()))
	if err != nil {
		t.Fatal(err)
	}
	o.PoolSize, o.MaxRetries, o.MaxRetryBackoff = 1, 3, time.Millisecond
	return openSubject(t, closeLater(t, redis.NewClient(o)), redisstore.Options{WithoutBlockingReads: true}), proxy
}

// If the reply to a change is lost, the call returns ErrAmbiguous. It sends the change only once, although the driver repeats
// commands.
func TestConnectionLostDuringACall(t *testing.T) {
	t.Parallel()
	s, proxy := openBehindProxy(t)
	ctx := t.Context()
	s.createStream(t, "orders", 1, "g", "other")
	s.appendEvents(t, newEvents(10)...)
	held := s.fetchEvents(t, "g", 5)
	s.acknowledge(t, held[4])
	held = held[:4]
	other := s.orders.Group("other")
	calls := []struct {
		name    string
		changes bool
		do      func() error
	}{
		{"read", false, func() error { _, err := s.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1}); return err }},
		{"query", false, func() error { _, err := rheo.Collect(s.orders.Query(ctx, rheo.Filter{}, nil)); return err }},
		{"group info", false, func() error { _, err := s.orders.Group("g").Info(ctx); return err }},
		{"append", true, func() error { _, err := s.orders.Append(ctx, rheo.Event{ID: "maybe"}); return err }},
		{"settle", true, func() error { return joinErrors(s.Settle(ctx, settleRequest(acknowledge, held[0]))) }},
		{"renew", true, func() error { _, err := s.Renew(ctx, renewRequest(time.Minute, held[1])); return err }},
		{"fetch", true, func() error { _, _, err := s.Fetch(ctx, fetchRequest("g", 1)); return err }},
		{"seek", true, func() error { return s.Seek(ctx, "orders", "other", []int64{0}) }},
	}
	if err := other.Seek(ctx, rheo.Beginning); err != nil { // now the server knows every script
		t.Fatal(err)
	}
	for _, c := range calls {
		want := rheo.ErrUnavailable
		if c.changes {
			want = rheo.ErrAmbiguous
		}
		// If the proxy swallowed the reply to a background PING, the call would have no connection to be sent on.
		await.Until(t, "the store has checked its connections", func() bool { return !s.IsRenewingConnections() })
		if _, err := s.Renew(ctx, renewRequest(time.Minute, held[3])); err != nil { // this opens a connection
			t.Fatal(err)
		}
		before := s.countScripts(t)
		proxy.Swallow(true)
		if err := c.do(); !errors.Is(err, want) {
			t.Errorf("%s, if the reply is lost: %v, want %v", c.name, err, want)
		}
		proxy.Swallow(false)
		if n := s.countScripts(t) - before; c.changes && n != 1 {
			t.Errorf("%s was sent %d times", c.name, n)
		}
		proxy.Refuse(true) // first, because the store may reconnect in the background
		proxy.Cut()
		if err := c.do(); !errors.Is(err, rheo.ErrUnavailable) && !(c.changes && errors.Is(err, rheo.ErrAmbiguous)) {
			t.Errorf("%s, without a server: %v", c.name, err)
		}
		proxy.Refuse(false)
	}
	if !s.isDuplicate(t, "maybe") {
		t.Error("the event whose reply was lost was not stored")
	}
	if results := s.tryAcknowledge(t, held...); !errors.Is(results[0], rheo.ErrStaleLease) || errors.Join(results[1:]...) != nil {
		t.Errorf("the lease whose reply was lost, and the others: %v", results)
	}
}

// countScripts returns how many scripts the server has run.
func (s *subject) countScripts(t *testing.T) int {
	t.Helper()
	stats := s.do(t, "info", "commandstats").(string)
	n := 0
	for line := range strings.Lines(stats) {
		if rest, ok := strings.CutPrefix(line, "cmdstat_evalsha:calls="); ok {
			count, _, _ := strings.Cut(rest, ",")
			n, _ = strconv.Atoi(count)
		}
	}
	return n
}
