package mongostore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file writes ledgers. MongoDB has no locks that a client can keep, so each change is a compare-and-swap:
//
//	read the ledger       it has version 71
//	change it in memory   it gets the random version 508
//	replace it            only if it still has version 71; if not, read it again
//
// If the reply to the replacement is lost, the writer looks for 508 among the document's last versions, and so knows whether it has won.
//
// A change must keep this: ledgerUpdate.written is never a guess. If the writer cannot tell, the error is rheo.ErrAmbiguous.
// TestLostReplyAndOtherWriter and TestLostReplyAndManyOtherWrites check both cases.

// ledgerUpdate is a change of one ledger. Change the ledger and the dead letters of new, and then write it.
type ledgerUpdate struct {
	partition int
	old, new  *ledgerDocument
	ledger    *ledger.Ledger
	rows      *waiting.Write
	newPages  []*pageDocument
	oldPages  []pageInfo // pages to delete after new was written
	written   bool       // false if another process has changed the ledger first
}

func newLedgerUpdate(old *ledgerDocument, l *ledger.Ledger) *ledgerUpdate {
	changed := *old
	changed.Version = newToken()
	changed.notes = nil
	changed.Before = append([]int64{old.Version}, old.Before[:min(len(old.Before), maxVersionsBefore-1)]...)
	changed.Dead = slices.Clone(old.Dead)
	changed.Pages = slices.Clone(old.Pages)
	return &ledgerUpdate{partition: old.Partition, old: old, new: &changed, ledger: l}
}

// ledgerChange changes a ledger, and reports whether it did. It can be called more than once for a partition, and the last call
// counts.
type ledgerChange func(u *ledgerUpdate) (changed bool, err error)

// updateLedgers changes the ledgers of the partitions. It reads all of them with one command and writes the changed ones with
// another one. If another process changes some of them in between, it reads these again.
func (m *mongoStore) updateLedgers(ctx context.Context, g *group, partitions []int, change ledgerChange) error {
	var delay backoff
	hasWritten := false
	for len(partitions) > 0 {
		updates, err := m.prepareUpdates(ctx, g, partitions, change)
		if err == nil {
			err = m.writeLedgers(ctx, updates)
		}
		switch {
		case errors.Is(err, errPageDeleted): // another process has changed a ledger, so try all again
		case err != nil:
			return markAmbiguous(err, hasWritten)
		default:
			partitions = nil
			for _, u := range updates {
				if u.written {
					hasWritten = true
					m.deletePages(ctx, u.oldPages)
				} else {
					partitions = append(partitions, u.partition)
				}
			}
		}
		if len(partitions) > 0 {
			if err := delay.wait(ctx); err != nil {
				return markAmbiguous(err, hasWritten)
			}
		}
	}
	return nil
}

// prepareUpdates reads the ledgers of the partitions, and returns an update for each that change has changed.
func (m *mongoStore) prepareUpdates(ctx context.Context, g *group, partitions []int, change ledgerChange) ([]*ledgerUpdate, error) {
	documents, err := m.readLedgers(ctx, g, partitions)
	if err != nil {
		return nil, err
	}
	var updates []*ledgerUpdate
	for _, d := range documents {
		l, err := d.decodeLedger()
		if err != nil {
			return nil, err
		}
		u := newLedgerUpdate(d, l)
		changed, err := change(u)
		if err != nil {
			return nil, err
		}
		if changed {
			updates = append(updates, u)
		}
	}
	return updates, nil
}

// writeLedgers writes the ledgers that nobody else has changed since they were read, and sets written for these. It returns an
// error only if nothing was written, or if it is unknown what was written.
//
// The order matters. Pages of dead letters and waiting rows are in other collections, and must exist before a ledger names them.
func (m *mongoStore) writeLedgers(ctx context.Context, updates []*ledgerUpdate) error {
	if len(updates) == 0 {
		return nil
	}
	if err := m.insertPages(ctx, updates); err != nil {
		return err
	}
	if err := m.insertRows(ctx, updates); err != nil {
		return err
	}
	if err := m.swapLedgers(ctx, updates); err != nil {
		return err
	}
	return m.finishRows(ctx, updates)
}

// swapLedgers replaces the documents, and sets written. If a reply is lost, it sends the command again. That is safe, because a
// document that was replaced no longer has the old version.
func (m *mongoStore) swapLedgers(ctx context.Context, updates []*ledgerUpdate) error {
	for lostReplies := 0; ; lostReplies++ {
		count, err := m.replaceLedgers(ctx, updates)
		switch {
		case err == nil && count == len(updates):
			for _, u := range updates {
				u.written = true
			}
			return nil
		case err == nil && lostReplies > 0: // the count omits what an earlier try has written
			return m.findWritten(ctx, updates, len(updates))
		case err == nil && count == 0: // other processes have changed all ledgers first
			return nil
		case err == nil:
			return m.findWritten(ctx, updates, count)
		case !m.mayBeDone(ctx, err): // a definite failure, but an earlier try or a part of this one may have been written
			return markAmbiguous(m.writeError(ctx, err), lostReplies > 0 || len(updates) > 1)
		case lostReplies == maxLostReplies || hasConcernError(err):
			return m.writeError(ctx, err)
		}
	}
}

// replaceLedgers replaces the documents that still have the version that was read, with one command, and returns how many.
func (m *mongoStore) replaceLedgers(ctx context.Context, updates []*ledgerUpdate) (int, error) {
	models := make([]mongo.WriteModel, len(updates))
	for i, u := range updates {
		u.new.setLedger(u.ledger)
		models[i] = mongo.NewReplaceOneModel().
			SetFilter(bson.D{{Key: "_id", Value: u.old.ID}, {Key: "version", Value: u.old.Version}}).SetReplacement(u.new)
	}
	result, err := m.collections.ledgers.BulkWrite(ctx, models, options.BulkWrite().SetOrdered(false))
	if err != nil {
		return 0, err
	}
	return int(result.MatchedCount), nil
}

// findWritten finds out which of the updates were written, and sets written for these. No more than atMost were written.
// If others have changed a ledger so often that it can no longer tell, the error is [rheo.ErrAmbiguous].
func (m *mongoStore) findWritten(ctx context.Context, updates []*ledgerUpdate, atMost int) error {
	ids := make([]string, len(updates))
	byID := make(map[string]*ledgerUpdate, len(updates))
	for i, u := range updates {
		ids[i] = u.old.ID
		byID[u.old.ID] = u
	}
	var found []ledgerDocument
	cursor, err := m.collections.ledgers.Find(ctx, withID(ids),
		options.Find().SetProjection(bson.D{{Key: "version", Value: 1}, {Key: "before", Value: 1}}).SetBatchSize(int32(len(ids))+1))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return markAmbiguous(m.readError(ctx, err), true)
	}
	written := 0
	hasForgotten := false
	for i := range found {
		d := &found[i]
		u := byID[d.ID]
		u.written = d.knowsVersion(u.new.Version)
		if u.written {
			written++
		} else if d.mayHaveForgotten(u.old.Version) {
			hasForgotten = true
		}
	}
	if hasForgotten && written < atMost {
		return fmt.Errorf("%w: other processes have changed the group too often to tell whether this change was stored; repeat it", rheo.ErrAmbiguous)
	}
	return nil
}

func (d *ledgerDocument) knowsVersion(version int64) bool {
	return d.Version == version || slices.Contains(d.Before, version)
}

// mayHaveForgotten reports whether the document has changed so often since it had the version that it cannot tell which one came next.
func (d *ledgerDocument) mayHaveForgotten(version int64) bool {
	return len(d.Before) == maxVersionsBefore && !d.knowsVersion(version)
}
