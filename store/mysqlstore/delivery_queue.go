package mysqlstore

import "context"

// Calls should not wait on the row of a ledger, for two reasons.
//
// A ledger changes its size with most writes. InnoDB then moves the row, and with it the locks of all who wait. On MariaDB, the cost of that
// grows with the cube of their number: with 200, nearly nothing commits. A row that never changes has no such cost.
//
// And your transactions can be many more than the calls of the store. A renewal that waited behind 200 of them would come too late.
//
// So each ledger has two rows in the table rheo_ledger_queues. A call locks one of them first, and the ledger then. Only the first of each
// queue waits for the ledger, so the two take turns. No promise depends on these rows: swaps, replays and earlier releases pass them by.

// ledgerQueue says where a call waits for a ledger. The numbers are stored.
type ledgerQueue int

const (
	noQueue    ledgerQueue = iota
	storeQueue             // fetches, renewals and settlements
	txQueue                // your transactions
)

// lockedLedgers returns what follows FROM in a statement that locks ledgers. Their table has the alias l.
func (g *group) lockedLedgers(m *mysqlStore, queue ledgerQueue, partitions []int) clause {
	if queue == noQueue || !g.hasQueues.Load() {
		return m.newStatement("locked-ledgers", g.id, newTable("part", partitions), newClause("TRUE"))
	}
	return m.newStatement("ledgers-behind-queue", g.id, newTable("part", partitions), int(queue))
}

// ensureQueues gives queues to a group that an earlier release has created. Each fetch calls it before it writes, so a group has its queues before
// a transaction gets one of its events.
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
