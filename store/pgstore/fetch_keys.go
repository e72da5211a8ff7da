package pgstore

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// If a group handles the events of each key in order, a fetch must know the keys of the events that the group has begun and not finished.
// This process has them in its memory, except those of events that only other processes have fetched. To read the keys of new events
// first would cost about as much as to read the events. So a fetch claims new events without their keys, which it gets together with the
// events. Usually no earlier event with the same key is open. Otherwise the fetch gives the event back, before anybody has seen it.

// eventKeys has the keys of the open events in one partition. Never wait for the database while you hold the mutex.
type eventKeys struct {
	mutex  sync.Mutex
	memory storekit.KeyMemory
}

// applyClaim claims events on the ledger of u.
func (f *fetchCall) applyClaim(fetch *storekit.Fetch, u *ledgerUpdate) ledger.Claimed {
	log := storekit.PartitionLog{First: u.first, Last: u.last, Selection: f.selections[u.partition]}
	if fetch.NeedsKeys() {
		known := &f.group.ledgers[u.partition].keys
		known.mutex.Lock()
		defer known.mutex.Unlock()
		log.Keys, log.LateKeys = &known.memory, true
	}
	return fetch.Apply(u.ledger, log)
}

// checkKeys remembers the keys of the deliveries. It gives those back that must wait behind earlier events with the same key, and returns
// the others.
func (f *fetchCall) checkKeys(ctx context.Context, deliveries []*rheo.Delivery) ([]*rheo.Delivery, error) {
	for _, d := range deliveries {
		f.group.learnKeys(d.Lease.Partition, d.Lease.Sequence, d.Key)
	}
	release := func(ctx context.Context, r store.SettleRequest) ([]error, error) {
		results, err := f.settleLeases(ctx, f.group, r, true)
		f.notifyWatchers(r.Stream) // another fetch may have left an earlier event with the same key because of the lease
		return results, err
	}
	return storekit.ReleaseBlocked(ctx, f.request, deliveries, f.lateKeys, &f.report, release)
}

func (g *group) learnKeys(partition int, first int64, keys ...string) {
	known := &g.ledgers[partition].keys
	known.mutex.Lock()
	defer known.mutex.Unlock()
	known.memory.Learn(first, keys)
}

// keyQuery reads the keys of events.
type keyQuery struct {
	partitions  []int
	first, last []int64    // sequences, by partition
	keys        [][]string // of the events from first to last
}

// findUnknownKeys returns a query for the keys that claims on the ledgers need and this process does not know.
func (f *fetchCall) findUnknownKeys(fetch *storekit.Fetch, updates []*ledgerUpdate) *keyQuery {
	q := new(keyQuery)
	if !fetch.NeedsKeys() {
		return q
	}
	for _, u := range updates {
		known := &f.group.ledgers[u.partition].keys
		known.mutex.Lock()
		for _, r := range fetch.Missing(&known.memory, u.ledger, storekit.PartitionLog{LateKeys: true}) {
			q.partitions, q.first, q.last = append(q.partitions, u.partition), append(q.first, r.From), append(q.last, r.To)
			q.keys = append(q.keys, make([]string, r.To-r.From+1))
		}
		known.mutex.Unlock()
	}
	return q
}

// queueKeys queues the query, if it has anything to read.
func (f *fetchCall) queueKeys(batch *pgx.Batch, q *keyQuery) {
	if len(q.partitions) == 0 {
		return
	}
	batch.Queue(f.sql("keys"), f.group.stream.id, q.partitions, q.first, q.last).Query(func(rows pgx.Rows) error {
		var number, sequence int64
		var key string
		_, err := pgx.ForEachRow(rows, []any{&number, &sequence, &key}, func() error {
			q.keys[number-1][sequence-q.first[number-1]] = key
			return nil
		})
		return err
	})
}

// learnFrom remembers the keys that a query has read.
func (g *group) learnFrom(q *keyQuery) {
	for i, partition := range q.partitions {
		g.learnKeys(partition, q.first[i], q.keys[i]...)
	}
}

// readKeys reads the keys that claims on the ledgers need and this process does not know. Usually there are none.
func (f *fetchCall) readKeys(ctx context.Context, fetch *storekit.Fetch, updates []*ledgerUpdate) error {
	unknown := f.findUnknownKeys(fetch, updates)
	if len(unknown.partitions) == 0 {
		return nil
	}
	err := f.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(f.sql("settings"), true)
		f.queueKeys(batch, unknown)
	})
	if err == nil {
		f.group.learnFrom(unknown)
	}
	return err
}
