package pgstore

import (
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file lets a handler's transaction find out that its lease was taken away, at the stricter isolation levels. It
// adds to the protocol of ledger_notes.go, for groups in ledgers. TestCommitsFollowTheirLeases guards the protocol.
//
// At REPEATABLE READ or SERIALIZABLE, your transaction (the handler's) reads each ledger as it was at the beginning. So it cannot read that
// its lease was taken away. It cannot lock the ledger either, because PostgreSQL refuses that after any change, also after a renewal.
//
// But a unique index sees rows outside the snapshot, too. So a call that takes leases away writes the remaining ones, the survivors, to a table.
// Your transaction tries to insert its lease there, and undoes the insert. For example, events 7, 8 and 9 are leased, and 8 is taken away. Then the
// table has 7 and 9. The transaction for 7 gets a conflict and may commit. The transaction for 8 gets none, and fails.
//
// Fetches of new events, renewals and ordinary acknowledgements do not touch the table. The SQL function is_untaken has the check.
//
// A missing survivor only makes a transaction fail, and its event comes again. That happens if a process of an earlier release, which writes
// none, takes a lease away. A survivor too many would let two consumers commit the same event.

// queueSurvivors queues a statement that writes the leases of a ledger. It must follow [pgStore.queueTake], whose statement fires the trigger
// reset_survivors. That removes the earlier survivors.
func (p *pgStore) queueSurvivors(batch *pgx.Batch, group int64, partition int, l *ledger.Ledger) {
	var first, last, claims []int64
	for run := range l.All() {
		if run.State == ledger.Leased {
			first = append(first, run.From)
			last = append(last, run.To)
			claims = append(claims, int64(run.Claim))
		}
	}
	if len(claims) > 0 {
		batch.Queue(p.sql("ledger/tx_survivors"), group, partition, first, last, claims)
	}
}

// queueAllSurvivors writes the survivors of each locked ledger, as it is after the write. The write is nil if nothing has changed.
func (g *groupStorage) queueAllSurvivors(batch *pgx.Batch, locked []delivery.Row, w *delivery.Write) error {
	var changes []*delivery.Change
	if w != nil {
		changes = w.Changes
	}
	for _, c := range changes {
		g.queueSurvivors(batch, g.group.id, c.Partition, c.Ledger)
	}
	for _, row := range locked {
		if slices.ContainsFunc(changes, func(c *delivery.Change) bool { return c.Partition == row.Partition }) {
			continue
		}
		unchanged, err := storekit.DecodeLedger(row.Encoded, row.Cursor, row.Partition)
		if err != nil {
			return err
		}
		g.queueSurvivors(batch, g.group.id, row.Partition, unchanged)
	}
	return nil
}
