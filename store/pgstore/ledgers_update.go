package pgstore

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// ledgerChange changes ledgers of a group: it settles or renews leases, or it replays events.
type ledgerChange struct {
	group *group
	// apply changes the ledger of one partition. It reports whether there is anything to write. It may be called again with a
	// newer ledger of the same partition.
	apply func(u *ledgerUpdate) (changed bool, err error)
	// lost returns how many leases apply did not find. If a cached ledger lacks a lease, the database may still have it. If lost
	// is nil or takes is true, apply gets only locked ledgers.
	lost func() int
	// read queues statements that apply needs. They run after the ledgers are locked. Optional.
	read func(*pgx.Batch)
	// takes is true if apply may take leases away, so that events come again or become dead letters although a transaction of yours may be
	// about to acknowledge them.
	takes bool
	// acked selects events that committed transactions may have acknowledged. Apply gets ledgers on which they are finished. If takes is
	// true, these are all events.
	acked map[int][]store.Range
	// flushLater makes the change faster. If the server crashes at once, the change is lost.
	flushLater bool
}

// ledgerUpdate replaces the ledger of one partition, if its row still has the old version.
type ledgerUpdate struct {
	partition  int
	ledger     *ledger.Ledger
	first      int64 // the sequence of the partition's first event, or 0 if apply does not need it
	last       int64 // the sequence of the partition's last event, or 0 if apply does not need it
	oldVersion int64
	newVersion int64
	dead       []ledger.Dead // dead letters to add
	revived    []store.Range // sequences whose dead letters to remove
	acked      []string      // the locations of acknowledgements that the ledger has now
	written    bool          // false if the row has another version
}

// updateLedgers changes the ledgers of the partitions, which are ascending. If this process knows the ledgers, that takes one
// round trip. Otherwise, or if another process has changed one of them, it locks their rows.
func (p *pgStore) updateLedgers(ctx context.Context, c ledgerChange, partitions []int) error {
	if len(partitions) == 0 {
		return nil
	}
	unlock, err := c.group.lockLedgers(ctx, partitions)
	if err != nil {
		return err
	}
	defer unlock()
	rest, err := p.updateCached(ctx, c, partitions)
	if err != nil || len(rest) == 0 {
		return err
	}
	for _, partition := range rest {
		p.dropLedger(c.group.ledgers[partition])
	}
	updates, err := p.updateLocked(ctx, c, rest)
	err = p.explainMissing(ctx, c.group.stream, err)
	for _, u := range updates {
		p.cacheLedger(c.group, u)
	}
	if err != nil && len(rest) < len(partitions) && !errors.Is(err, rheo.ErrAmbiguous) {
		return fmt.Errorf("%w: only some partitions were changed; repeat the call: %w", rheo.ErrAmbiguous, err)
	}
	return err
}

// updateCached changes the cached ledgers and writes them. It returns the partitions that are not done.
func (p *pgStore) updateCached(ctx context.Context, c ledgerChange, partitions []int) (rest []int, err error) {
	if c.lost == nil || c.takes {
		return partitions, nil
	}
	for _, partition := range partitions {
		if c.group.ledgers[partition].ledger == nil {
			return partitions, nil
		}
	}
	lost := c.lost()
	var updates []*ledgerUpdate
	for _, partition := range partitions {
		u := c.group.ledgers[partition].newUpdate(0, 0)
		changed, err := c.apply(u)
		if err != nil {
			return partitions, err
		}
		if changed {
			updates = append(updates, u)
		}
	}
	if len(updates) == 0 || c.lost() != lost {
		return partitions, nil
	}
	err = p.writeUpdates(ctx, c.group, updates, func(batch *pgx.Batch) {
		if c.flushLater {
			batch.Queue(p.sql("settings"), true)
		}
		for _, u := range updates {
			p.queueUpdate(batch, "ledger_update", c.group, u)
		}
	})
	for _, u := range updates {
		if !u.written {
			rest = append(rest, u.partition)
		}
	}
	return rest, err
}

// newUpdate returns an update of the cached ledger. The caller has locked it.
func (c *cachedLedger) newUpdate(first, last int64) *ledgerUpdate {
	return &ledgerUpdate{partition: c.partition, ledger: c.ledger, first: first, last: last, oldVersion: c.version, newVersion: storekit.RandomVersion()}
}

// newUpdate returns an update of the ledger in the row.
func (r *ledgerRow) newUpdate() (*ledgerUpdate, error) {
	l, err := r.decode()
	return &ledgerUpdate{partition: r.partition, ledger: l, first: r.first, last: r.last, oldVersion: r.version, newVersion: storekit.RandomVersion()}, err
}

// writeUpdates sends updates of cached ledgers, and then caches the ledgers that were written and drops the others.
func (p *pgStore) writeUpdates(ctx context.Context, g *group, updates []*ledgerUpdate, queue func(*pgx.Batch)) error {
	err := p.pool.roundTrip(ctx, writing, queue)
	for _, u := range updates {
		if err == nil && u.written {
			p.cacheLedger(g, u)
		} else {
			p.dropLedger(g.ledgers[u.partition])
		}
	}
	return err
}

// updateLocked locks the rows of the ledgers, changes the ledgers, and writes them in the same transaction.
func (p *pgStore) updateLocked(ctx context.Context, c ledgerChange, partitions []int) (updates []*ledgerUpdate, err error) {
	var rows []ledgerRow
	var acked []ackedEvent
	err = p.pool.runTransaction(ctx, func(batch *pgx.Batch) {
		if c.flushLater {
			batch.Queue(p.sql("settings"), true)
		}
		batch.Queue(p.sql("ledger_lock"), c.group.stream.id, c.group.id, partitions).Query(readLedgerRows(&rows))
		if c.takes {
			p.queueTake(batch, c.group, partitions, &acked)
		} else if len(c.acked) > 0 {
			p.queueAcked(batch, c.group, c.acked, &acked)
		}
		if c.read != nil {
			c.read(batch)
		}
	}, func(batch *pgx.Batch) error {
		if len(rows) < len(partitions) {
			return p.dropGroup(c.group)
		}
		updates = nil
		for i := range rows {
			u, err := rows[i].newUpdate()
			if err != nil {
				return err
			}
			u.finishAcked(acked)
			changed, err := c.apply(u)
			if err != nil {
				return err
			}
			if changed || len(u.acked) > 0 {
				updates = append(updates, u)
				p.queueUpdate(batch, "ledger_update", c.group, u)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return updates, nil
}

// queueUpdate queues a statement that writes a ledger, and statements for its dead letters.
func (p *pgStore) queueUpdate(batch *pgx.Batch, statement string, g *group, u *ledgerUpdate, more ...any) {
	encoded, _ := u.ledger.MarshalBinary() // it never fails
	held := int64(math.MinInt64)
	if g.plan.Ordered {
		held = u.ledger.Held()
	}
	arguments := []any{g.id, u.partition, u.oldVersion, u.newVersion, u.ledger.Cursor(), u.ledger.Frontier(), u.ledger.Due(), held, encoded}
	batch.Queue(p.sql(statement), append(arguments, more...)...).QueryRow(scanRow(&u.written, nil))
	if len(u.acked) > 0 {
		batch.Queue(p.sql("acked_remove"), u.acked)
	}
	if len(u.dead) > 0 {
		p.queueDeadLetters(batch, g, u)
	}
	if len(u.revived) > 0 {
		first, last := make([]int64, len(u.revived)), make([]int64, len(u.revived))
		for i, r := range u.revived {
			first[i], last[i] = r.From, r.To
		}
		batch.Queue(p.sql("dead_letters_remove"), g.id, u.partition, first, last)
	}
}

// queueDeadLetters queues a statement that adds dead letters, if the update of the ledger was written.
func (p *pgStore) queueDeadLetters(batch *pgx.Batch, g *group, u *ledgerUpdate) {
	n := len(u.dead)
	first, last, attempts, reasons := make([]int64, n), make([]int64, n), make([]int32, n), make([]string, n)
	for i, d := range u.dead {
		first[i], last[i], attempts[i], reasons[i] = d.From, d.To, int32(d.Attempts), d.Reason
	}
	batch.Queue(p.sql("dead_letters_add"), g.id, u.partition, u.newVersion, p.clock.NowParameter(), first, last, attempts, reasons)
}
