package kvstore_test

import (
	"context"
	"fmt"
	"log"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/kvstore"
)

// toyDB is a minimal kvstore.DB. It runs one transaction at a time, and writes to a copy so that it can roll back.
type toyDB struct {
	mu   sync.Mutex
	data toyTx
}

func (db *toyDB) View(_ context.Context, run func(kvstore.Tx) error) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	return run(db.data)
}

func (db *toyDB) Update(_ context.Context, run func(kvstore.Tx) error) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	tx := maps.Clone(db.data)
	if err := run(tx); err != nil {
		return err
	}
	db.data = tx
	return nil
}

type toyTx map[string][]byte

func (tx toyTx) Now() (time.Time, error) { return time.Now(), nil }

func (tx toyTx) Get(key string) ([]byte, error) { return tx[key], nil }

func (tx toyTx) Put(key string, value []byte) error {
	tx[key] = slices.Clone(value)
	return nil
}

func (tx toyTx) Delete(key string) error {
	delete(tx, key)
	return nil
}

func (tx toyTx) Scan(from, to string, limit int) ([]kvstore.Entry, error) {
	var entries []kvstore.Entry
	for _, key := range slices.Sorted(maps.Keys(tx)) {
		if from <= key && key < to && len(entries) < limit {
			entries = append(entries, kvstore.Entry{Key: key, Value: tx[key]})
		}
	}
	return entries, nil
}

// Build a store on a map, and then publish an event and handle it.
func Example() {
	ctx := context.Background()
	store := kvstore.New(&toyDB{data: toyTx{}}, nil)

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
	// Output: bill alice: 12
}
