package mysqlstore

import "context"

// A ledger is the row with a group's progress in one partition. Calls shouldn't queue for that row's lock:
//
//   - Most writes change the ledger's size, which makes InnoDB move the row along with the locks of all its waiters. On
//     MariaDB, that cost grows with the cube of the number of waiters, and with 200 almost nothing commits.
//   - Users' transactions can far outnumber the store's own calls, and a renewal that queued behind 200 of them would
//     come too late.
//
// Each ledger therefore has two rows in the ledger_queues table, which never change: one for the store's calls and one
// for users' transactions. A call locks its queue's row before the ledger, so only the head of each queue waits for the
// ledger, and the two queues take turns. Correctness doesn't depend on these rows, and swaps and replays bypass
// them.

// ledgerQueue identifies the queue in which a call waits for a ledger. The values are stored in the database.
type ledgerQueue int

const (
	noQueue    ledgerQueue = iota
	storeQueue             // fetches, renewals and settlements
	txQueue                // users' transactions
)

// lockedLedgers returns the FROM clause of a statement that locks ledgers, whose table has the alias l.
func (g *group) lockedLedgers(m *mysqlStore, queue ledgerQueue, partitions []int) clause {
	if queue == noQueue || !g.hasQueues.Load() {
		return m.newStatement("locked-ledgers", g.id, newTable("part", partitions), newClause("TRUE"))
	}
	return m.newStatement("ledgers-behind-queue", g.id, newTable("part", partitions), int(queue))
}

// ensureQueues adds the queue rows to a group that an older release created. Every fetch calls it before writing, so
// the queues exist by the time a user's transaction acknowledges an event.
func (g *group) ensureQueues(ctx context.Context, m *mysqlStore) error {
	if g.hasQueues.Load() {
		return nil
	}
	err := m.runTransaction(ctx, readCommitted, func(q *session) error { return q.createQueues(ctx, g.id) })
	if err == nil {
		g.hasQueues.Store(true)
	}
	return err
}

func (q *session) createQueues(ctx context.Context, group int64) error {
	_, err := q.exec(ctx, "create-queues", group, int(storeQueue), int(txQueue))
	return err
}
