package pgstore

import (
	"context"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file writes the ledgers that package delivery has changed; see ledger_storage.go. Each write is a
// compare-and-swap on the version of the row, and sets Change.Written if it has won. A switch also uses queueWrite, and
// an erasure builds its own write from the same parts (queueFinish).
//
// All statements of a write go in one round trip, before it is known whether the swap wins. So each statement for another table must either check
// the ledger's new version itself, or be used only while the ledger is locked.

// Swap implements [delivery.Swapper].
func (g *groupStorage) Swap(ctx context.Context, w *delivery.Write) error {
	statement := updatePlain
	if w.Config != "" { // the write depends on these settings of the group
		statement = updateUnlocked
	}
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { g.queueWrite(batch, w, statement) })
	g.wakeAfter(w, err)
	return err
}

// wakeAfter tells the consumers of the group if a write has made events available.
func (g *groupStorage) wakeAfter(w *delivery.Write, err error) {
	if err == nil && w != nil && w.Wakes {
		g.notifyGroup(g.group.stream.name, g.group.name, 1) // if there are more, the process that is called passes them on
	}
}

// The statements that write a ledger.
const (
	// updatePlain checks only the version.
	updatePlain = "ledger/update"
	// updateUnlocked writes only a ledger that no other transaction has locked, so that a fetch waits for nobody. It also checks what the caller has
	// assumed: that the group's configuration is unchanged, and that the partition's log reaches the sequence Change.Passed.
	updateUnlocked = "ledger/update_unlocked"
)

// queueWrite queues the statements of a write, and those that read the events which it leases. Statement is updatePlain or updateUnlocked.
func (g *groupStorage) queueWrite(batch *pgx.Batch, w *delivery.Write, statement string) {
	isUnlocked := statement == updateUnlocked
	leasesEvents := len(w.Leased.Ranges) > 0
	if isUnlocked || w.FlushLater || leasesEvents { // FlushLater: the commit need not wait for the disk
		g.queueSettings(batch, txSettings{commitsAsync: w.FlushLater, usesGenericPlans: isUnlocked})
	}
	written := make(map[int]*bool, len(w.Changes)) // by partition; each is set before the rows of its events arrive
	for _, c := range w.Changes {
		written[c.Partition] = &c.Written
		arguments := listUpdateArguments(g.group.id, c, w.Ordered, g.group.listLeases(c))
		if isUnlocked {
			arguments = append(arguments, w.Config, c.Passed, g.group.stream.id)
		}
		batch.Queue(g.sql(statement), arguments...).QueryRow(scanRow(&c.Written, nil))
		g.queueBesideLedger(batch, g.group.id, c)
	}
	g.queueEvents(batch, w.Leased, func(partition int) bool { return *written[partition] })
}

// listUpdateArguments returns the arguments that updatePlain and updateUnlocked share. IsOrdered means the ordering "partition".
// Leases lets SQL find a lease without decoding the ledger (listLeases). It may be empty.
func listUpdateArguments(group int64, c *delivery.Change, isOrdered bool, leases string) []any {
	l := c.Ledger
	encoded, _ := l.MarshalBinary()      // it never fails
	blockedUntil := int64(math.MinInt64) // the column held: until when fetches skip the partition
	if isOrdered {
		blockedUntil = l.Held()
	}
	return []any{group, c.Partition, c.Version, c.NewVersion, l.Cursor(), l.Frontier(), l.Due(), blockedUntil, encoded, leases}
}

// queueBesideLedger queues the statements for the other tables of a change. They must follow the one for its ledger, because those for waiting rows
// and new dead letters check its new version. Notes and revived dead letters come only with locked ledgers.
//
// Revived events are no longer dead letters.
func (p *pgStore) queueBesideLedger(batch *pgx.Batch, group int64, c *delivery.Change) {
	p.queueRemoveNotes(batch, group, c.Partition, c.Notes)
	p.queueWaiting(batch, group, c)
	if n := len(c.Revived); n > 0 {
		first := make([]int64, n)
		last := make([]int64, n)
		for i, r := range c.Revived {
			first[i] = r.From
			last[i] = r.To
		}
		batch.Queue(p.sql("ledger/dead_letters_remove"), group, c.Partition, first, last)
	}
	if n := len(c.Rejected); n > 0 {
		first := make([]int64, n)
		last := make([]int64, n)
		attempts := make([]int32, n)
		reasons := make([]string, n)
		for i, d := range c.Rejected {
			first[i] = d.From
			last[i] = d.To
			attempts[i] = int32(d.Attempts)
			reasons[i] = d.Reason
		}
		batch.Queue(p.sql("ledger/dead_letters_add"), group, c.Partition, c.NewVersion, p.clock.NowParameter(), first, last, attempts, reasons)
	}
}
