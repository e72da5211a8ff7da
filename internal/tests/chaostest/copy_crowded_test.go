package chaostest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/redisstore"
)

// The group has so many dead letters and waiting events that both stores park them, and it has new events that compete with them for each fetch.
// The copy goes from waiting rows to the lanes of Redis, and back.
func TestCopyOfCrowdedGroup(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	const dead, waiting, fresh = 200, 1100, 300 // more wait than a copy reads at once
	ctx := t.Context()
	noError := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	source := memstore.New(nil)
	stream, err := rheo.New(source, nil).EnsureStream(ctx, "s", &rheo.StreamConfig{Partitions: 1})
	noError(err)
	_, err = stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	noError(err)
	events := make([]rheo.Event, dead+waiting+1+fresh)
	for i := range events {
		events[i].Key = fmt.Sprint("key ", i)
	}
	_, err = stream.Append(ctx, events...)
	noError(err)
	settleNext := func(n int, how store.Settlement) {
		t.Helper()
		deliveries, _, err := source.Fetch(ctx, store.FetchRequest{Stream: "s", Group: "g", Max: n, LeaseDuration: time.Hour})
		noError(err)
		settlements := slices.Repeat([]store.Settlement{how}, len(deliveries))
		for i, d := range deliveries {
			settlements[i].Lease = d.Lease
		}
		results, err := source.Settle(ctx, store.SettleRequest{Stream: "s", Group: "g", Settlements: settlements})
		noError(errors.Join(append(results, err)...))
	}
	settleNext(dead, store.Settlement{Outcome: store.Reject, Reason: "no card"})
	settleNext(waiting, store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "down"})
	settleNext(1, store.Settlement{Outcome: store.Acknowledge}) // this fetch parks the events that wait

	options, err := redis.ParseURL(testservers.Redis(t).URL())
	noError(err)
	connection := redis.NewClient(options)
	defer connection.Close()
	inRedis := redisstore.New(connection, &redisstore.Options{Prefix: fmt.Sprint("crowded-copy-", time.Now().UnixNano())})
	defer inRedis.Close()
	stores := []rheo.Store{source, inRedis, memstore.New(nil)}
	for i, to := range stores[1:] {
		_, err := rheocopy.Copy(ctx, stores[i], to, "s", nil)
		noError(err)
		group := rheo.New(to, nil).Stream("s").Group("g")
		info, err := group.Info(ctx)
		noError(err)
		pending, err := rheo.Collect(group.Pending(ctx))
		noError(err)
		pending = slices.DeleteFunc(pending, func(e rheo.PendingEvent) bool { return e.LastError != "down" || e.Until.IsZero() })
		got := []int64{info.DeadLetters, info.Retrying, int64(len(pending)), info.Unfinished}
		if want := []int64{dead, waiting, waiting, waiting + fresh}; !slices.Equal(got, want) {
			t.Errorf("dead letters, retrying, with their error and delay, and unfinished in the %T: got %v, want %v", to, got, want)
		}
	}
}
