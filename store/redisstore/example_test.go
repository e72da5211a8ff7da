package redisstore_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/redisstore"
)

// Publish an event and handle it. To run this program, set REDIS_URL to a scratch server, such as
// redis://localhost:6379.
func Example() {
	ctx := context.Background()
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	rdb := redis.NewClient(options)
	defer rdb.Close()
	store := redisstore.New(rdb, nil)
	defer store.Close()

	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}

	type Order struct {
		Total int `json:"total"`
	}
	placed := rheo.NewType[Order]("order.placed")
	if _, err := orders.Append(ctx, placed.New("alice", Order{Total: 12})); err != nil {
		log.Fatal(err)
	}

	bill := func(_ context.Context, d *rheo.Delivery, order Order) error {
		fmt.Printf("bill %s: %d\n", d.Key, order.Total)
		return nil
	}
	consumer := rheo.NewConsumer(billing, rheo.Route(placed.Handle(bill)), nil)
	// Drain returns once it has handled the waiting events. A service would call Run instead.
	if _, err := consumer.Drain(ctx); err != nil {
		log.Fatal(err)
	}
}

// On a cluster, the partitions of a stream are spread over its masters.
func ExampleNew_cluster() {
	open := func() *redisstore.Store {
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"10.0.0.1:6379", "10.0.0.2:6379", "10.0.0.3:6379"}})
		return redisstore.New(rdb, &redisstore.Options{Prefix: "events"})
	}
	_ = open
}

// At startup, log any server settings that could cause events to be lost.
func ExampleStore_Advise() {
	start := func(ctx context.Context, store *redisstore.Store) error {
		advice, err := store.Advise(ctx)
		for _, sentence := range advice {
			slog.WarnContext(ctx, sentence)
		}
		return err
	}
	_ = start
}
