package pgstore

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file reads and removes notes, for groups in ledgers. ledger_tx.go inserts them into the table acked. A note does
// not change the ledger, so transactions need not wait for each other. Notes are unique by event and lease, so a second
// transaction with the same lease waits for the first, and gets ErrStaleLease.
//
// After the commit, FinishTx moves the note into the ledger. If the process ends before, whoever takes the lease away does it.
//
// These calls take leases away: a fetch of expired leases, a replay, a seek, an erasure, a deletion, or the settlement
// of a failure. A transaction with such a lease must then fail, unless it has committed already. Package delivery marks
// such a call with TakesLeases, and it takes these steps in order. An erasure, which finishes its events anyway, has a
// shorter form in erase.go.
//
//  1. Lock the ledger.
//  2. queueTake: wait for the transactions that are just committing, block further commits, and increment the ledger's column taken, which counts such calls.
//  3. queueNotes: read the notes, which are now complete, and finish their events.
//  4. Write the ledger, queueRemoveNotes, and queueSurvivors. That lists the remaining leases for transactions whose snapshot hides the new ledger.
//
// The other side is the deferred trigger check_acked. At the handler's commit it takes the advisory lock of step 2 in shared mode. If taken has changed
// and the lease is gone, it fails with SQLSTATE 40001. TestCommitsRaceWithLostLeases guards the protocol, which earlier releases follow, too.
//
// Once a note is removed, it no longer stops a second transaction whose snapshot still has the lease. FinishTx may remove it, because the
// handler has returned. Any other call that removes notes counts as taking leases away.

// queueTake queues a statement for a change that may take leases away. The ledgers must be locked. The statement waits until no transaction is
// just committing, and keeps others from doing so. It also clears the list of remaining leases, so [pgStore.queueSurvivors] must follow.
func (p *pgStore) queueTake(batch *pgx.Batch, group int64, partitions []int) {
	batch.Queue(p.sql("ledger/take"), group, partitions, p.names.quoteName("acked"))
}

// queueNotes queues a statement that reads the notes in the ranges, if there are ranges.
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

// listLeases returns the value for the column "leases" of a changed ledger, or "" if no handler uses HandlePgxTx. With that column, the trigger
// finds a lease without decoding the ledger, which is slow in SQL.
//
// It is a multirange with one number for each leased event; has_lease.sql must compute the same. The number mixes the lease's fencing token
// (Claim) with the ledger's version, which changes with each write. So if a process writes the ledger without the column, the old numbers match nothing.
func (g *group) listLeases(c *delivery.Change) string {
	if !g.listsLeases.Load() {
		return ""
	}
	var ranges []string
	for run := range c.Ledger.All() { // a run is a range of events in the same state
		if run.State != ledger.Leased {
			continue
		}
		base := (c.NewVersion ^ int64(run.Claim)) >> 2 // the shift leaves room to add a sequence
		ranges = append(ranges, fmt.Sprintf("[%d,%d]", base+run.From, base+run.To))
	}
	return "{" + strings.Join(ranges, ",") + "}"
}
