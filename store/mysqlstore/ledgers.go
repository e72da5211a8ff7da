package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// ledgerRow is a ledger as the database has it.
type ledgerRow struct {
	partition       int
	version, cursor int64
	encoded         []byte // nil if the database did not send it
}

func scanLedger(rows *sql.Rows, r *ledgerRow) error {
	return rows.Scan(&r.partition, &r.version, &r.cursor, &r.encoded)
}

func (r *ledgerRow) decode() (*ledger.Ledger, error) {
	return storekit.DecodeLedger(r.encoded, r.cursor, r.partition)
}

// cachedLedger is a ledger as this process knows it. If the row in the database still has the same version, the ledger is the
// same, too. Lock mutex before you use the other fields, and before you take a connection.
type cachedLedger struct {
	mutex   storekit.Mutex
	ledger  *ledger.Ledger // nil if it is not cached
	version int64
	written uint64 // the value of group.writes after this process last wrote the ledger
	keys    storekit.KeyMemory
	// last is a sequence that the partition had before this version was written, or 0. So if a failover loses that event, it also loses
	// the version, and no fetch claims an event that does not exist.
	last int64
}

// lockCached locks the cached ledgers of the partitions, which are ascending.
func (g *group) lockCached(ctx context.Context, partitions []int) error {
	for i, partition := range partitions {
		if err := g.ledgers[partition].mutex.Lock(ctx); err != nil {
			g.unlockCached(partitions[:i])
			return err
		}
	}
	return nil
}

func (g *group) unlockCached(partitions []int) {
	for _, partition := range partitions {
		g.ledgers[partition].mutex.Unlock()
	}
}

// ledgerUpdate replaces the ledger of one partition, if its row still has the version.
type ledgerUpdate struct {
	partition int
	ledger    *ledger.Ledger
	version   int64
	isChanged bool
	dead      []ledger.Dead // dead letters to add
	encoded   []byte
	last      int64 // see cachedLedger
	// If assumedConfig is not nil, the group must also still have this configuration and pause.
	assumedConfig []byte
}

// ledgerChange changes the ledgers of the updates, which are ascending. It may be called again with newer ledgers. If they are locked, q is
// the transaction. Otherwise it can return errOutdated to get locked ones.
type ledgerChange func(q *session, updates []*ledgerUpdate) error

var errOutdated = fmt.Errorf("%w: another process has changed the ledger; try again", rheo.ErrUnavailable)

// changeLedgers changes the ledgers of all partitions, or of none. The caller has called lockCached. It tries the cached ledgers first. If
// another process has changed one of them, it locks their rows.
func (m *mysqlStore) changeLedgers(ctx context.Context, g *group, partitions []int, change ledgerChange) error {
	updates, err := m.changeCached(ctx, g, partitions, change)
	if errors.Is(err, errOutdated) {
		err = m.runTransaction(ctx, anyLevel, func(q *session) (err error) {
			updates, err = g.changeLocked(ctx, q, partitions, change)
			return err
		})
	}
	if err == nil {
		g.cacheUpdates(updates)
	}
	return err
}

// cacheUpdates stores the ledgers and their versions, as written to the database.
func (g *group) cacheUpdates(updates []*ledgerUpdate) {
	for _, u := range updates {
		c := &g.ledgers[u.partition]
		c.ledger, c.version, c.last = u.ledger, u.version, u.last
		if u.isChanged {
			c.written = g.writes.Add(1)
		}
	}
}

// changeCached takes the ledgers out of the cache, changes them, and writes them. For one partition without dead letters, that is one
// round trip.
func (m *mysqlStore) changeCached(ctx context.Context, g *group, partitions []int, change ledgerChange) ([]*ledgerUpdate, error) {
	updates := make([]*ledgerUpdate, len(partitions))
	for i, partition := range partitions {
		c := &g.ledgers[partition]
		if c.ledger == nil {
			return nil, errOutdated
		}
		updates[i], c.ledger = &ledgerUpdate{partition: partition, ledger: c.ledger, version: c.version, last: c.last}, nil
	}
	if err := change(m.pool, updates); err != nil {
		return nil, err
	}
	changed := selectChanged(updates)
	if len(changed) == 0 || len(changed) == 1 && len(changed[0].dead) == 0 {
		return updates, g.writeLedgers(ctx, m.pool, changed)
	}
	// If the transaction runs again, the updates may have versions that were rolled back. Then they count as outdated.
	return updates, m.runTransaction(ctx, anyLevel, func(q *session) error { return g.writeLedgers(ctx, q, changed) })
}

// changeLocked locks the rows of the ledgers in a transaction, changes the ledgers, and writes them.
func (g *group) changeLocked(ctx context.Context, q *session, partitions []int, change ledgerChange) ([]*ledgerUpdate, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	rows, err := queryRows(ctx, q, scanLedger, "lock-ledgers", g.id, commaList(partitions))
	if err != nil || len(rows) < len(partitions) {
		return nil, cmp.Or(err, storekit.ErrNoGroup)
	}
	updates := make([]*ledgerUpdate, len(rows))
	for i, r := range rows {
		l, err := r.decode()
		if err != nil {
			return nil, err
		}
		updates[i] = &ledgerUpdate{partition: r.partition, ledger: l, version: r.version}
	}
	if err := change(q, updates); err != nil {
		return nil, err
	}
	return updates, g.writeLedgers(ctx, q, selectChanged(updates))
}

func selectChanged(updates []*ledgerUpdate) []*ledgerUpdate {
	return slices.DeleteFunc(slices.Clone(updates), func(u *ledgerUpdate) bool { return !u.isChanged })
}

// writeLedgers writes ledgers and their dead letters, and gives the updates the new version. If a row has another version than its update, it
// returns errOutdated.
func (g *group) writeLedgers(ctx context.Context, q *session, updates []*ledgerUpdate) error {
	for _, u := range updates {
		u.encoded, _ = u.ledger.MarshalBinary() // it never fails
	}
	for some := range splitBySize(updates, func(u *ledgerUpdate) int { return len(u.encoded) }) {
		if err := g.swapLedgers(ctx, q, some); err != nil {
			return err
		}
	}
	return g.addDeadLetters(ctx, q, updates)
}

func (g *group) swapLedgers(ctx context.Context, q *session, updates []*ledgerUpdate) error {
	partitions := make([]int, len(updates))
	for i, u := range updates {
		partitions[i] = u.partition
	}
	var heldUntil any = 0
	if g.currentPlan().Ordered {
		heldUntil = byPartition(partitions, func(i int) any { return updates[i].ledger.Held() })
	}
	isUnchanged := newClause("version = $1", byPartition(partitions, func(i int) any { return updates[i].version }))
	if config := updates[0].assumedConfig; config != nil {
		isUnchanged = q.store.newStatement("and-has-config", isUnchanged, g.id, config)
	}
	version := storekit.RandomVersion()
	n, err := q.exec(ctx, "swap-ledgers", g.id, commaList(partitions), isUnchanged, version,
		byPartition(partitions, func(i int) any { return updates[i].ledger.Cursor() }),
		byPartition(partitions, func(i int) any { return updates[i].ledger.Frontier() }),
		byPartition(partitions, func(i int) any { return updates[i].ledger.Due() }),
		heldUntil,
		byPartition(partitions, func(i int) any { return updates[i].encoded }))
	if err != nil || n < int64(len(updates)) {
		return cmp.Or(err, errOutdated)
	}
	for _, u := range updates {
		u.version = version
	}
	return nil
}
