package costtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
)

// onServers runs a test with a stream of two partitions on each of the stores.
func onServers(t *testing.T, names []string, run func(t *testing.T, d database, stream *rheo.Stream)) {
	t.Helper()
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			d := openDatabase(t, name, new(clock))
			client := rheo.New(d.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
			stream, err := client.EnsureStream(t.Context(), "documents", &rheo.StreamConfig{Partitions: 2})
			check(t, err)
			run(t, d, stream)
		})
	}
}

func newFetchRequest(group string) store.FetchRequest {
	return store.FetchRequest{Stream: "documents", Group: group, Consumer: "indexer", Max: 500, LeaseDuration: time.Hour, StoredFilter: true}
}

// MongoDB is missing, because its replies have a fixed limit of 16 MiB.
func TestFetchSendsLittleMoreThanMaxBytes(t *testing.T) {
	const (
		maxBytes = 500_000
		each     = 40 // large events in a partition, which are four times maxBytes
	)
	onServers(t, []string{"postgresql", "mysql", "redis"}, func(t *testing.T, d database, stream *rheo.Stream) {
		t.Helper()
		ctx := t.Context()
		large := rheo.Event{Type: "document", Payload: rheo.JSON(strings.Repeat("x", maxBytes/10))}
		for partition := range 2 {
			check(t, errorOf(stream.AppendTo(ctx, partition, slices.Repeat([]rheo.Event{{Type: "document"}}, 20)...)))
			check(t, errorOf(stream.AppendTo(ctx, partition, slices.Repeat([]rheo.Event{large}, each)...)))
		}
		for name, config := range map[string]rheo.GroupConfig{
			"plain":    {Ordering: rheo.OrderingNone},
			"ordered":  {Ordering: rheo.OrderingKey},
			"filtered": {Ordering: rheo.OrderingNone, Filter: rheo.Filter{Types: []string{"document"}}},
		} {
			check(t, errorOf(stream.EnsureGroup(ctx, name, &config)))
			r := newFetchRequest(name)
			r.MaxBytes = maxBytes
			for fetched := 0; fetched < 2*(20+each); {
				before := d.proxy.Bytes()
				deliveries, _, err := d.store.Fetch(ctx, r)
				check(t, err)
				sent := d.proxy.Bytes() - before
				learnsSize := fetched == 0 && name == "filtered" && strings.HasSuffix(t.Name(), "redis")
				if len(deliveries) == 0 || sent > maxBytes*3/2 && !learnsSize {
					t.Fatalf("group %s: after %d events, a fetch of %d has sent %d bytes", name, fetched, len(deliveries), sent)
				}
				fetched += len(deliveries)
			}
		}
	})
}

// The test loses each reply of a fetch in turn. No lease expires, so the events can only come if they were released.
func TestFailedFetchIsReleased(t *testing.T) {
	const events = 12
	onServers(t, []string{"postgresql", "mysql", "redis", "mongodb"}, func(t *testing.T, d database, stream *rheo.Stream) {
		t.Helper()
		ctx := t.Context()
		for partition := range 2 {
			check(t, errorOf(stream.AppendTo(ctx, partition, slices.Repeat([]rheo.Event{{Payload: rheo.JSON("12345678")}}, events/2)...)))
		}
		for trip := int64(8); trip > 0; trip-- { // downwards, because the first fetches also load scripts and statements
			r := newFetchRequest(fmt.Sprint("index-", trip))
			r.MaxBytes = 75 // so that a fetch has a surplus to release
			check(t, errorOf(stream.EnsureGroup(ctx, r.Group, nil)))
			d.proxy.CutAt(trip, true)
			var acks []store.Settlement
			for fetches := 0; len(acks) < events; fetches++ {
				if fetches == 600 {
					t.Fatalf("after reply %d was lost, only %d of %d events have come", trip, len(acks), events)
				}
				limited, cancel := context.WithTimeout(ctx, 2*time.Second) // a driver may wait for a new connection
				deliveries, _, _ := d.store.Fetch(limited, r)
				cancel()
				d.proxy.Refuse(false)
				for _, delivery := range deliveries {
					acks = append(acks, store.Settlement{Lease: delivery.Lease, Outcome: store.Acknowledge})
				}
			}
			results, err := d.store.Settle(ctx, store.SettleRequest{Stream: r.Stream, Group: r.Group, Settlements: acks})
			check(t, errors.Join(append(results, err)...))
		}
	})
}

// firstReplyLoser loses the reply to its first fetch.
type firstReplyLoser struct {
	rheo.Store
	proxy   *testservers.Proxy
	fetches atomic.Int64
}

func (s *firstReplyLoser) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	if s.fetches.Add(1) == 1 {
		s.proxy.Swallow(true)
		defer s.proxy.Swallow(false)
	}
	return s.Store.Fetch(ctx, r)
}

func TestDrainAfterFailedFetch(t *testing.T) {
	const events = 5
	onServers(t, []string{"redis"}, func(t *testing.T, d database, stream *rheo.Stream) {
		t.Helper()
		ctx := t.Context()
		check(t, errorOf(stream.EnsureGroup(ctx, "index", nil)))
		_, _, err := d.store.Fetch(ctx, newFetchRequest("index")) // loads the script
		check(t, err)
		for partition := range 2 {
			check(t, errorOf(stream.AppendTo(ctx, partition, make([]rheo.Event, events)...)))
		}
		client := rheo.New(&firstReplyLoser{Store: d.store, proxy: d.proxy}, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
		var handled atomic.Int64
		consumer := rheo.NewConsumer(client.Stream(stream.Name()).Group("index"), func(context.Context, *rheo.Delivery) error {
			handled.Add(1)
			return nil
		}, nil)
		check(t, errorOf(consumer.Drain(ctx)))
		if handled.Load() != 2*events {
			t.Errorf("the drain has handled %d of %d events", handled.Load(), 2*events)
		}
	})
}
