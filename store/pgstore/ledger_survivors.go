package pgstore

import (
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file extends the protocol in ledger_notes.go to REPEATABLE READ and SERIALIZABLE. At those levels, a handler's
// transaction sees each ledger as of its snapshot, so it can't see that its lease has been revoked. Nor can it lock the
// ledger, because PostgreSQL refuses that after any change, even a renewal.
//
// A unique index, however, also sees rows outside the snapshot. A call that revokes leases therefore writes the
// remaining ones to the survivors table. The handler's transaction tries to insert its own lease there, and then undoes
// the insert (see the SQL function is_untaken). For example, if events 7, 8 and 9 are leased and 8 is revoked, the
// table has 7 and 9. The transaction for 7 gets a conflict and may commit, while the one for 8 gets no conflict and
// fails. Fetches of new events, renewals and ordinary acknowledgements don't touch the table.
//
// A missing survivor only makes a transaction fail and its event be redelivered. That happens when a lease is revoked
// by an earlier release, which writes no survivors. An extra survivor would let two consumers commit the same event.
// TestCommitsFollowTheirLeases covers the protocol.

// queueSurvivors records a ledger's leases as survivors. It must follow [pgStore.queueTake], which removes the previous
// survivors through the trigger reset_survivors.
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

// queueAllSurvivors records the leases that each locked ledger has after w, which is nil if nothing changed.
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
