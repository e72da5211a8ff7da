package chaostest_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// BenchmarkIdle counts for a minute what a process sends whose 200 groups have nothing to do: commands to Redis, and round trips to
// PostgreSQL. The stream has 16 partitions.
func BenchmarkIdle(b *testing.B) {
	for _, kind := range []string{postgresStore, redisStore} {
		for _, maxAge := range []time.Duration{0, time.Hour} {
			b.Run(fmt.Sprint(kind, "/MaxAge=", maxAge), func(b *testing.B) {
				place := newPlace(b, kind)
				server, err := url.Parse(place)
				if err != nil {
					b.Fatal(err)
				}
				proxy := testservers.NewProxy(b, server.Host)
				runIdleGroups(b, kind, proxy.URL(b, place), maxAge)
				sent := int64(0)
				for b.Loop() {
					if before := proxy.Trips(); kind == redisStore {
						sent += countCommands(b, server.Host, time.Minute)
					} else {
						<-time.After(time.Minute)
						sent += proxy.Trips() - before
					}
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(sent)/b.Elapsed().Seconds(), "sent/s")
			})
		}
	}
}

// runIdleGroups returns when each group has handled its only event. The consumers run until the benchmark ends.
func runIdleGroups(b *testing.B, kind, place string, maxAge time.Duration) {
	b.Helper()
	must := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx := b.Context()
	stream := openStream(b, kind, place, rheo.StreamConfig{Partitions: 16, MaxAge: maxAge})
	must(stream.Append(ctx, make([]rheo.Event, 200)...)) // so that no partition is empty
	var running, handled sync.WaitGroup
	b.Cleanup(running.Wait)
	for i := range 200 {
		group, err := stream.EnsureGroup(ctx, fmt.Sprint("group-", i), &rheo.GroupConfig{Ordering: rheo.OrderingNone, Start: rheo.End})
		must(group, err)
		handled.Add(1)
		done := sync.OnceFunc(handled.Done)
		running.Go(func() {
			defer done()
			if err := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { done(); return nil }, nil).Run(ctx); err != nil {
				b.Error(err)
			}
		})
	}
	must(stream.Append(ctx, rheo.Event{}))
	handled.Wait()
	<-time.After(20 * time.Second) // for the fetches that follow
}

// countCommands counts the commands that clients send to a Redis server for a while.
func countCommands(b *testing.B, address string, d time.Duration) (commands int64) {
	b.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		b.Fatal(err)
	}
	time.AfterFunc(d, func() { _ = conn.Close() })
	fmt.Fprint(conn, "MONITOR\r\n")
	for in := bufio.NewReader(conn); ; {
		line, err := in.ReadString('\n')
		if err != nil {
			return commands
		}
		if strings.Contains(line, "] ") && !strings.Contains(line, " lua] ") {
			commands++
		}
	}
}
