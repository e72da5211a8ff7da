package mongostore

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file stores the ledger changes that package delivery has made. Each change becomes a ledgerUpdate, which
// ledger_write.go writes with compare-and-swap.
//
// It is always safe to skip a change without an error, because package delivery treats that as a conflict and retries
// with a freshly read ledger. Written, on the other hand, must be set only if the change was stored.

// Swap implements [delivery.Swapper]. It takes one command, unless the change also touches documents besides the
// ledgers.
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
	var changes []*delivery.Change // parallel to updates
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
	_ = g.removeNotes(ctx, written) // a leftover note is harmless; see notes.go
	if w.Wakes {
		g.hubs.Stream(g.group.stream.name).Wake()
	}
	return nil
}

// isOutdated reports whether the ledger shows a configuration change or a pause that the write did not take into
// account.
func isOutdated(w *delivery.Write, d *ledgerDocument, now time.Time) bool {
	hasOtherConfig := w.Config != "" && d.Config != hashConfig(w.Config)
	leasesDuringPause := len(w.Leased.Ranges) > 0 && d.Pause.IsActive(now)
	return hasOtherConfig || leasesDuringPause
}

// newUpdate converts a change to a ledgerUpdate, reading any pages from which dead letters must be removed.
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
