package pgstore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// 16 writers append; some roll back, or lose their connection. One more transaction stays open for the whole run. Each committed
// event can be read at once. A reader of each partition sees each of them once, without gaps.
func TestNoGapsAndNoDelay(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const writers, eventsEach, partitions = 16, 50, 4
	d := openDatabase(t, migrated.Database(t), pgstore.Options{}, func(c *pgxpool.Config) { c.MaxConns = writers + 8 })
	d.createStream(t, "orders", partitions)
	open := begin(t, d.pool)
	t.Cleanup(func() { _ = open.Rollback(context.WithoutCancel(t.Context())) })
	d.mustAppendTx(t, open, 0, "stays open")

	var mu sync.Mutex
	var committed, seen []string
	var writing, reading sync.WaitGroup
	for n := range writers {
		writing.Go(func() {
			for i := range eventsEach {
				id := fmt.Sprint(n, "-", i)
				if !d.appendSomehow(t, id, rand.IntN(partitions)) {
					continue
				}
				found, err := rheo.Collect(d.Stream("orders").Query(t.Context(), rheo.Filter{IDs: []string{id}}, nil))
				if err != nil || len(found) != 1 {
					t.Errorf("after the commit of %s: found %d events, %v", id, len(found), err)
				}
				mu.Lock()
				committed = append(committed, id)
				mu.Unlock()
			}
		})
	}
	stop := make(chan struct{})
	for p := range partitions {
		reading.Go(func() {
			ids := d.followPartition(t, p, stop)
			mu.Lock()
			seen = append(seen, ids...)
			mu.Unlock()
		})
	}
	writing.Wait()
	close(stop)
	reading.Wait()
	slices.Sort(committed)
	slices.Sort(seen)
	checkIDs(t, "events that the readers saw", seen, committed...)
}

// appendSomehow appends an event directly or in a transaction. It reports whether the event was committed: a third of them are
// not.
func (d *database) appendSomehow(t *testing.T, id string, partition int) (committed bool) {
	t.Helper()
	ctx := t.Context()
	if rand.IntN(2) == 0 {
		if _, err := d.Stream("orders").AppendTo(ctx, partition, eventsWithIDs(id)...); err != nil {
			t.Errorf("append: %v", err)
			return false
		}
		return true
	}
	conn, err := d.pool.Acquire(ctx)
	if err != nil {
		t.Errorf("connection: %v", err)
		return false
	}
	defer conn.Release()
	tx, err := conn.Begin(ctx)
	if err != nil {
		t.Errorf("begin: %v", err)
		return false
	}
	if err := d.appendTx(ctx, tx, partition, id); err != nil {
		t.Errorf("append in a transaction: %v", err)
	}
	end := tx.Commit
	switch rand.IntN(3) {
	case 0:
		end = tx.Rollback
	case 1: // lose the connection
		end = func(context.Context) error { return conn.Conn().PgConn().Conn().Close() }
	default:
		committed = true
	}
	if err := end(ctx); err != nil {
		t.Errorf("end of the transaction: %v", err)
		return false
	}
	return committed
}

// followPartition reads a partition until stop is closed and there is nothing new. It returns the IDs of the events.
func (d *database) followPartition(t *testing.T, partition int, stop <-chan struct{}) (ids []string) {
	t.Helper()
	for last := false; ; {
		select {
		case <-stop:
			last = true
		default:
		}
		after := int64(len(ids))
		events, err := d.store.Read(t.Context(), store.ReadRequest{Stream: "orders", Partition: partition, After: after, Limit: 1000})
		if err != nil {
			t.Errorf("read: %v", err)
			return ids
		}
		for _, e := range events {
			if ids = append(ids, e.ID); e.Sequence != int64(len(ids)) {
				t.Errorf("partition %d: event %d has sequence %d", partition, len(ids), e.Sequence)
			}
		}
		if last && len(events) == 0 {
			return ids
		}
	}
}

func TestConcurrentAppendsOfTheSameEvents(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	other := openDatabase(t, d.url, pgstore.Options{}, nil)
	d.createStream(t, "orders", 2)
	var all sync.WaitGroup
	var mu sync.Mutex
	added := make(map[string]int)
	for range 12 {
		for _, s := range []rheo.Store{d.store, other.store} {
			all.Go(func() {
				for _, i := range rand.Perm(30) {
					e := rheo.Event{ID: fmt.Sprint("e", i), Partition: i % 2, Timestamp: time.Now(), Payload: []byte("1")}
					_, duplicates, err := s.Append(t.Context(), store.AppendRequest{Stream: "orders"}, []rheo.Event{e})
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					if duplicates == 0 {
						added[e.ID]++
					}
					mu.Unlock()
				}
			})
		}
	}
	all.Wait()
	if n := len(d.ids(t, "orders", 0)) + len(d.ids(t, "orders", 1)); n != 30 || len(added) != 30 {
		t.Errorf("the log has %d events, and %d were reported as new; want 30", n, len(added))
	}
	for id, n := range added {
		if n != 1 {
			t.Errorf("%s was reported as new %d times", id, n)
		}
	}
}
