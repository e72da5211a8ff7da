package pgstore

import (
	"context"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// ledgerRow is a ledger as the database has it.
type ledgerRow struct {
	partition int
	version   int64
	cursor    int64
	first     int64  // the sequence of the partition's first event
	last      int64  // the sequence of the partition's last event
	encoded   []byte // nil if the database did not send it
}

// readLedgerRows returns a function that reads rows of the columns partition, version, cursor, first, high and ledger.
func readLedgerRows(into *[]ledgerRow) func(pgx.Rows) error {
	*into = nil
	return func(rows pgx.Rows) error {
		var r ledgerRow
		_, err := pgx.ForEachRow(rows, []any{&r.partition, &r.version, &r.cursor, &r.first, &r.last, &r.encoded}, func() error {
			*into = append(*into, r)
			r.encoded = nil
			return nil
		})
		return err
	}
}

func (r *ledgerRow) decode() (*ledger.Ledger, error) {
	return storekit.DecodeLedger(r.encoded, r.cursor, r.partition)
}

// cachedLedger is a ledger as this process knows it. If the row in the database still has the same version, the ledger is the
// same, too. Lock mutex before you use the other fields. If you need several ledgers, lock them by ascending partition.
type cachedLedger struct {
	partition int
	mutex     storekit.Mutex
	ledger    *ledger.Ledger // nil if it is not cached
	version   int64
	changed   uint64 // the value of group.changes when this process last wrote the ledger
	// largeVersion is the version of a ledger that costs much to send, or 0. A fetch does not ask for it again. You can read it
	// without the lock.
	largeVersion atomic.Int64
	keys         eventKeys // you can use it without the lock
}

func newCachedLedger(partition int) *cachedLedger {
	return &cachedLedger{partition: partition, mutex: storekit.NewMutex()}
}

// cacheLedger stores the ledger and its version, as written to the database.
func (p *pgStore) cacheLedger(g *group, u *ledgerUpdate) {
	const largeRuns, maxCached = 64, 4096
	c := g.ledgers[u.partition]
	if c.ledger == nil {
		p.cachedLedgers.Add(1)
	}
	c.ledger, c.version, c.changed = u.ledger, u.newVersion, g.changes.Add(1)
	if u.ledger.Len() >= largeRuns {
		c.largeVersion.Store(u.newVersion)
	} else {
		c.largeVersion.Store(0)
	}
	if p.cachedLedgers.Load() > maxCached {
		p.shrinkCache(maxCached * 3 / 4)
	}
}

// dropLedger removes a ledger from the cache.
func (p *pgStore) dropLedger(c *cachedLedger) {
	if c.ledger != nil {
		p.cachedLedgers.Add(-1)
	}
	c.ledger, c.version = nil, 0
	c.largeVersion.Store(0)
}

// shrinkCache removes ledgers that are not in use, until there are at most size.
func (p *pgStore) shrinkCache(size int64) {
	p.groups.Range(func(_, g any) bool {
		for _, c := range g.(*group).ledgers {
			if c.mutex.TryLock() {
				p.dropLedger(c)
				c.mutex.Unlock()
			}
		}
		return p.cachedLedgers.Load() > size
	})
}

// lockLedgers locks the cached ledgers of the partitions, which are ascending. You may call unlock again.
func (g *group) lockLedgers(ctx context.Context, partitions []int) (unlock func(), err error) {
	locked := 0
	unlock = func() {
		for _, partition := range partitions[:locked] {
			g.ledgers[partition].mutex.Unlock()
		}
		locked = 0
	}
	for _, partition := range partitions {
		if err := g.ledgers[partition].mutex.Lock(ctx); err != nil {
			unlock()
			return nil, err
		}
		locked++
	}
	return unlock, nil
}
