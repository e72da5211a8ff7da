package mongostore

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file stores what package delivery has changed in ledgers. Each change becomes a ledgerUpdate, which
// ledger_write.go writes with compare-and-swap.
//
// Any change may be left out without an error. Package delivery treats that as a conflict, reads the ledger again, and repeats its work. So if a change
// is doubtful, leave it out. But set Written only for a change that is stored.

// Swap implements [delivery.Swapper]. Usually that is one command. Waiting rows, pages, notes and repairs need more.
func (g *groupStorage) Swap(ctx context.Context, w *delivery.Write) error {
	ctx = withoutSession(ctx)
	isCurrent, err := g.fenceReopening(ctx, w)
	if err != nil || !isCurrent {
		return err
	}
	givenUp := g.listGivenUp(w)
	if len(givenUp) > 0 { // see give_up.go
		return g.withNotesLocked(ctx, givenUp, func() error { return g.writeChanges(ctx, w) })
	}
	return g.writeChanges(ctx, w)
}

func (g *groupStorage) writeChanges(ctx context.Context, w *delivery.Write) error {
	now, err := g.now(ctx)
	if err != nil {
		return err
	}
	var updates []*ledgerUpdate
	var changes []*delivery.Change // one for each update
	for _, c := range w.Changes {
		if isOutdated(w, c.Own.(*ledgerDocument), now) {
			continue
		}
		u, err := g.newUpdate(ctx, c, now)
		if errors.Is(err, errPageDeleted) { // another process has changed the ledger
			continue
		}
		if err != nil {
			return err
		}
		updates = append(updates, u)
		changes = append(changes, c)
	}
	if err := g.writeLedgers(ctx, updates); err != nil {
		return err
	}
	var written []delivery.Row
	for i, u := range updates {
		if u.written {
			written = append(written, changes[i].Row)
			changes[i].Written = true
			changes[i].Own = u.new // package delivery caches it for the next swap
			g.deletePages(ctx, u.oldPages)
		}
	}
	_ = g.removeNotes(ctx, written) // a note that stays does no harm, and the next step that reads it tries again
	if w.Wakes {
		g.hubs.Stream(g.group.stream.name).Wake()
	}
	return nil
}

// isOutdated reports whether a write relies on a state of the group that the ledger, as it was read, contradicts.
func isOutdated(w *delivery.Write, d *ledgerDocument, now time.Time) bool {
	hasOtherConfig := w.Config != "" && d.Config != hashConfig(w.Config)
	leasesDuringPause := len(w.Leased.Ranges) > 0 && d.Pause.IsActive(now)
	return hasOtherConfig || leasesDuringPause
}

// newUpdate returns the update for a change. It reads the pages that have dead letters to remove.
func (g *groupStorage) newUpdate(ctx context.Context, c *delivery.Change, now time.Time) (*ledgerUpdate, error) {
	u := newLedgerUpdate(c.Own.(*ledgerDocument), c.Ledger)
	u.new.Version = c.NewVersion
	u.rows = c.Waiting
	if len(c.Revived) > 0 {
		if err := g.loadDeadLetters(ctx, u, c.Revived); err != nil {
			return nil, err
		}
		u.removeDeadLetters(c.Revived)
	}
	u.addDeadLetters(c.Rejected, now)
	return u, nil
}
