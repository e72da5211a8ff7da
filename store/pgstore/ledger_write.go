package pgstore

import (
	"context"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file writes the ledgers (a group's encoded progress, one row per partition) that package delivery has changed.
// Each write is a compare-and-swap on the row's version, and sets Change.Written if it succeeds. Layout switches also
// use queueWrite, and erasures build their own write from the same parts (queueFinish).
//
// All statements of a write are sent together, before the result of the swap is known. Any statement for another table
// must therefore either check the ledger's new version itself, or run only while the ledger is locked.

// Swap implements [delivery.Swapper].
func (g *groupStorage) Swap(ctx context.Context, w *delivery.Write) error {
	statement := updatePlain
	if w.Config != "" { // the write is valid only for these group settings
		statement = updateUnlocked
	}
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { g.queueWrite(batch, w, statement) })
	g.wakeAfter(w, err)
	return err
}

// wakeAfter wakes the group's consumers if a write has made events available.
func (g *groupStorage) wakeAfter(w *delivery.Write, err error) {
	if err == nil && w != nil && w.Wakes {
		// Waking one process is enough, because it forwards the wake-up if there are more events.
		g.notifyGroup(g.group.stream.name, g.group.name, 1)
	}
}

const (
	// updatePlain checks only the version.
	updatePlain = "ledger/update"
	// updateUnlocked skips a ledger that another transaction has locked, so that a fetch never waits. It also checks
	// the caller's assumptions: that the group's settings are unchanged, and that the partition's log reaches
	// Change.Passed.
	updateUnlocked = "ledger/update_unlocked"
)

// queueWrite queues a write, followed by a read of the events that it leases. The statement is updatePlain or
// updateUnlocked.
func (g *groupStorage) queueWrite(batch *pgx.Batch, w *delivery.Write, statement string) {
	isUnlocked := statement == updateUnlocked
	leasesEvents := len(w.Leased.Ranges) > 0
	if isUnlocked || w.FlushLater || leasesEvents {
		g.queueSettings(batch, txSettings{commitsAsync: w.FlushLater, usesGenericPlans: isUnlocked})
	}
	// Whether each partition's swap succeeded, which is known before its events arrive.
	written := make(map[int]*bool, len(w.Changes))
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

// listUpdateArguments returns the arguments that updatePlain and updateUnlocked share. isOrdered is true for a group
// ordered by partition, and leases is the result of listLeases or "".
func listUpdateArguments(group int64, c *delivery.Change, isOrdered bool, leases string) []any {
	l := c.Ledger
	encoded, _ := l.MarshalBinary()      // never fails
	blockedUntil := int64(math.MinInt64) // the held column: fetches skip the partition until then
	if isOrdered {
		blockedUntil = l.Held()
	}
	return []any{group, c.Partition, c.Version, c.NewVersion, l.Cursor(), l.Frontier(), l.Due(), blockedUntil, encoded, leases}
}

// queueBesideLedger updates the other tables that a change affects. It must follow the ledger's write, because the
// statements for waiting rows and new dead letters check the new version. Acknowledgements (c.Notes) and dead letters
// (c.Revived) are removed without that check, because the ledger is then locked.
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
