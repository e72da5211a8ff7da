package pgstore

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// A note is a row in the acked table, with which a handler's transaction acknowledges an event of a group in ledgers
// (see ledger_tx.go). Notes leave the ledger alone, so transactions don't wait for each other. They are unique per
// event and lease, so a second transaction with the same lease waits for the first and then gets ErrStaleLease. After
// the commit, FinishTx applies the note to the ledger. If the process dies first, the call that revokes the lease
// applies it.
//
// Leases are revoked by fetching expired leases, replaying, seeking, erasing, deleting and settling a failure. A
// transaction that acknowledged a revoked lease must fail, unless it has already committed. Package delivery marks
// these calls with TakesLeases, which take these steps in order. (Erasures finish their events anyway, and use a
// shorter form in erase.go.)
//
//  1. Lock the ledger.
//  2. queueTake: wait for transactions that are committing, block further commits, and increment the ledger's taken
//     counter.
//  3. queueNotes: read the notes, which are now complete, and finish their events.
//  4. Write the ledger, and call queueRemoveNotes and then queueSurvivors, which records the remaining leases for
//     transactions whose snapshot hides the new ledger.
//
// On the handler's side, the deferred trigger check_acked takes queueTake's advisory lock in shared mode at commit. It
// fails with SQLSTATE 40001 if taken has changed and the lease is gone. Earlier releases follow the same protocol, and
// TestCommitsRaceWithLostLeases covers it.
//
// Once a note is removed, it no longer stops a second transaction whose snapshot still shows the lease. FinishTx can
// safely remove notes because the handler has returned, but any other call that removes them must follow the steps
// above.

// queueTake prepares the locked ledgers for a change that may revoke leases. It waits for transactions that are
// committing, and blocks further commits. It also clears the list of remaining leases, so [pgStore.queueSurvivors] must
// follow.
func (p *pgStore) queueTake(batch *pgx.Batch, group int64, partitions []int) {
	batch.Queue(p.sql("ledger/take"), group, partitions, p.names.quoteName("acked"))
}

func (g *groupStorage) queueNotes(batch *pgx.Batch, ranges []delivery.Range, r *reply) {
	if len(ranges) == 0 {
		return
	}
	partitions, first, last := flattenRanges(ranges)
	batch.Queue(g.sql("ledger/acked"), g.group.id, partitions, first, last).Query(func(rows pgx.Rows) error {
		r.notes = make(map[int][]delivery.Note)
		var partition int
		var note delivery.Note
		var claim int64
		_, err := pgx.ForEachRow(rows, []any{&partition, &note.Sequence, &claim, &note.Location}, func() error {
			note.Claim = uint64(claim)
			r.notes[partition] = append(r.notes[partition], note)
			return nil
		})
		return err
	})
}

func (p *pgStore) queueRemoveNotes(batch *pgx.Batch, group int64, partition int, notes []delivery.Note) {
	if len(notes) == 0 {
		return
	}
	locations := make([]string, len(notes))
	sequences := make([]int64, len(notes))
	for i := range notes {
		locations[i] = notes[i].Location
		sequences[i] = notes[i].Sequence
	}
	batch.Queue(p.sql("ledger/acked_remove"), locations, group, partition, sequences)
}

// listLeases returns the value for a changed ledger's leases column, or "" if no handler uses HandlePgxTx. The column
// lets the commit trigger check a lease without decoding the ledger, which is slow in SQL.
//
// The value is a multirange with one number per leased event, which has_lease.sql must compute the same way. Each
// number mixes the lease's fencing token with the ledger's version, so if a process writes the ledger without updating
// the column, the stale numbers match nothing.
func (g *group) listLeases(c *delivery.Change) string {
	if !g.listsLeases.Load() {
		return ""
	}
	var ranges []string
	for run := range c.Ledger.All() {
		if run.State != ledger.Leased {
			continue
		}
		base := (c.NewVersion ^ int64(run.Claim)) >> 2 // the shift leaves room to add a sequence
		ranges = append(ranges, fmt.Sprintf("[%d,%d]", base+run.From, base+run.To))
	}
	return "{" + strings.Join(ranges, ",") + "}"
}
