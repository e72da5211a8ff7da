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

// MongoDB has no locks that a client can hold, so every ledger write is a compare-and-swap:
//
//	read the ledger       it has version 71
//	change it in memory   it gets the random version 508
//	replace it            only if it still has version 71; otherwise start over
//
// If the reply is lost, the writer looks for 508 among the document's recent versions to learn whether its write
// succeeded.
//
// ledgerUpdate.written must never be a guess. If the writer cannot tell, it returns rheo.ErrAmbiguous.
// TestLostReplyAndOtherWriter and TestLostReplyAndManyOtherWrites cover both cases.

// ledgerUpdate is a pending change to one ledger. Callers modify u.ledger and u.new, then call writeLedgers.
type ledgerUpdate struct {
	partition int
	old, new  *ledgerDocument
	ledger    *ledger.Ledger
	rows      *waiting.Write
	newPages  []*pageDocument
	oldPages  []pageInfo // to be deleted once new has been written
	written   bool       // false if another process changed the ledger first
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

// ledgerChange modifies a ledger and reports whether it needs writing. After a conflict, it is called again for the
// same partition, and only the last call takes effect.
type ledgerChange func(u *ledgerUpdate) (changed bool, err error)

// updateLedgers applies change to the partitions' ledgers, reading them with one command and writing them with another.
// It retries any ledgers that another process modified in between.
func (m *mongoStore) updateLedgers(ctx context.Context, g *group, partitions []int, change ledgerChange) error {
	var delay backoff
	hasWritten := false
	for len(partitions) > 0 {
		updates, err := m.prepareUpdates(ctx, g, partitions, change)
		if err == nil {
			err = m.writeLedgers(ctx, updates)
		}
		switch {
		case errors.Is(err, errPageDeleted): // another process changed a ledger, so retry all partitions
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

// prepareUpdates reads the partitions' ledgers, applies change, and returns the updates that need writing.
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

// writeLedgers writes each ledger that is unchanged since it was read, and sets its written flag. An error means that
// either nothing was written or the outcome is unknown.
//
// Dead-letter pages and waiting rows live in other collections, and must be inserted before a ledger refers to them.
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

// swapLedgers replaces the documents and sets their written flags. Resending the command after a lost reply is safe,
// because a replaced document no longer matches the old version.
func (m *mongoStore) swapLedgers(ctx context.Context, updates []*ledgerUpdate) error {
	for lostReplies := 0; ; lostReplies++ {
		count, err := m.replaceLedgers(ctx, updates)
		switch {
		case err == nil && count == len(updates):
			for _, u := range updates {
				u.written = true
			}
			return nil
		case err == nil && lostReplies > 0: // count doesn't include what an earlier attempt wrote
			return m.findWritten(ctx, updates, len(updates))
		case err == nil && count == 0: // every ledger had a conflict
			return nil
		case err == nil:
			return m.findWritten(ctx, updates, count)
		// The command definitely failed, but an earlier attempt or part of the bulk write may have been applied.
		case !m.mayHaveWritten(ctx, err):
			return markAmbiguous(m.writeError(ctx, err), lostReplies > 0 || len(updates) > 1)
		case lostReplies == maxLostReplies || hasConcernError(err):
			return m.writeError(ctx, err)
		}
	}
}

// replaceLedgers sends all the swaps in one command, and returns how many succeeded.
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

// findWritten sets the updates' written flags from the ledgers' version histories, given that no more than atMost
// updates succeeded. It returns [rheo.ErrAmbiguous] if a ledger has since changed too often to tell.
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

// mayHaveForgotten reports whether version has dropped out of the document's history, so that we cannot tell which
// version replaced it.
func (d *ledgerDocument) mayHaveForgotten(version int64) bool {
	return len(d.Before) == maxVersionsBefore && !d.knowsVersion(version)
}
