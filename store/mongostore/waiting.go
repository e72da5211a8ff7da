package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/store/waiting"
)

// This file writes waiting rows, and waiting_read.go reads them.
//
// Rows change together with their ledger, although there is no transaction:
//
//  1. The writer inserts new rows without a set, so that no read finds them.
//  2. It replaces the ledger by its version (ledger_write.go). The new document lists the rows to add and to remove.
//  3. It gives the new rows their set, deletes the others, and removes the list.
//
// A writer can die after each step. So a call that needs the rows of a ledger with a list does step 3 first, and
// removeOrphans deletes what step 1 has left. A change must keep step 3 safe to repeat, even late. It is, because the
// IDs of rows are never used again.

// rowDocument is a [waiting.Row].
type rowDocument struct {
	ID      int64  `bson:"_id"`
	From    int64  `bson:"from"`
	To      int64  `bson:"to"`
	Lane    int64  `bson:"lane"`
	Rank    int64  `bson:"rank"`
	Turn    int64  `bson:"turn"`
	Due     int64  `bson:"due"`
	Attempt int    `bson:"attempt"`
	Reason  string `bson:"reason"`

	// Set is noSet before step 3. That step also writes it to the field head_of if the row has a turn. So each index begins with another field, and the
	// server has no choice between them.
	Set     int64  `bson:"set"`
	Ledger  string `bson:"ledger"`  // ledgerDocument.ID
	Version int64  `bson:"version"` // of the ledger that the writer has read
}

// noSet is the set of a row that no ledger has yet.
const noSet = 0

// rowChanges is the list of step 2.
type rowChanges struct {
	Set     int64   `bson:"set"`
	Added   []int64 `bson:"added"`
	Removed []int64 `bson:"removed"`
	Token   int64   `bson:"token"` // tells this list from later ones
}

// insertRows is step 1. It also puts the list into the new ledger.
func (m *mongoStore) insertRows(ctx context.Context, updates []*ledgerUpdate) error {
	var documents []rowDocument
	for _, u := range updates {
		if u.rows == nil {
			continue
		}
		list := &rowChanges{Set: u.rows.Set, Token: u.new.Version}
		for _, r := range u.rows.Remove {
			list.Removed = append(list.Removed, r.ID)
		}
		for _, r := range u.rows.Add {
			list.Added = append(list.Added, r.ID)
			documents = append(documents, rowDocument{
				ID: r.ID, From: r.From, To: r.To, Lane: r.Lane, Rank: r.Rank, Turn: r.Turn, Due: r.Due, Attempt: r.Attempt, Reason: r.Reason,
				Set: noSet, Ledger: u.old.ID, Version: u.old.Version,
			})
		}
		u.new.Waiting = list
	}
	if len(documents) == 0 {
		return nil
	}
	if _, err := m.collections.waiting.InsertMany(ctx, documents, options.InsertMany().SetOrdered(false)); err != nil && !onlyDuplicates(err) {
		return m.readError(ctx, err) // the rows alone change nothing
	}
	return nil
}

// finishRows does step 3 for the ledgers that were written, and deletes the new rows of the others.
func (m *mongoStore) finishRows(ctx context.Context, updates []*ledgerUpdate) error {
	for _, u := range updates {
		if u.written {
			if err := m.applyRows(ctx, u.new); err != nil {
				return markAmbiguous(err, true)
			}
		} else if list := u.new.Waiting; list != nil && len(list.Added) > 0 {
			_, _ = m.discardRows(ctx, u.old.ID, u.old.Version, list.Added) // removeOrphans finds what stays
		}
	}
	return nil
}

// applyRows does step 3 for the ledgers that have a list, again if a reply is lost.
func (m *mongoStore) applyRows(ctx context.Context, documents ...*ledgerDocument) error {
	for _, d := range documents {
		for lostReplies := 0; d.Waiting != nil; lostReplies++ {
			if err := m.applyList(ctx, d.ID, d.Waiting); err == nil {
				d.Waiting = nil
			} else if !m.mayBeDone(ctx, err) || lostReplies == maxLostReplies || hasConcernError(err) {
				return m.readError(ctx, err) // it changes nothing that a caller sees
			}
		}
	}
	return nil
}

func (m *mongoStore) applyList(ctx context.Context, ledger string, list *rowChanges) error {
	var models []mongo.WriteModel
	if len(list.Removed) > 0 {
		models = append(models, mongo.NewDeleteManyModel().SetFilter(withID(list.Removed)))
	}
	if len(list.Added) > 0 {
		headOf := bson.D{{Key: "$cond", Value: bson.A{"$turn", list.Set, "$$REMOVE"}}}
		add := mongo.Pipeline{setFields(bson.E{Key: "set", Value: list.Set}, bson.E{Key: "head_of", Value: headOf})}
		models = append(models, mongo.NewUpdateManyModel().SetFilter(withID(list.Added)).SetUpdate(add))
	}
	if len(models) > 0 {
		if _, err := m.collections.waiting.BulkWrite(ctx, models); err != nil {
			return err
		}
	}
	_, err := m.collections.ledgers.UpdateOne(ctx, bson.D{{Key: "_id", Value: ledger}, {Key: "waiting.token", Value: list.Token}},
		bson.D{{Key: "$unset", Value: bson.D{{Key: "waiting", Value: ""}}}})
	return err
}

// discardRows deletes rows of step 1 if step 2 has failed. While the ledger has the version that their writer has read, that is not decided.
func (m *mongoStore) discardRows(ctx context.Context, ledger string, version int64, ids []int64) (isDecided bool, err error) {
	d, err := m.findLedger(ctx, ledger)
	if err != nil || d.Version == version {
		return false, err
	}
	_, err = m.collections.waiting.DeleteMany(ctx, append(withID(ids), bson.E{Key: "set", Value: noSet}))
	return true, m.writeError(ctx, err)
}

// removeOrphans discards the rows that interrupted writers have left, and then calls a method of [waiting.Orphans].
func (m *mongoStore) removeOrphans(ctx context.Context, remove func(context.Context, waiting.Sets) error) error {
	const limit = 2000
	type write struct {
		ledger  string
		version int64
	}
	for more := true; more; {
		found, err := waitingRows{m}.findDocuments(ctx, bson.D{{Key: "set", Value: noSet}}, limit, "to")
		if err != nil {
			return err
		}
		ids := make(map[write][]int64)
		for _, r := range found {
			w := write{r.Ledger, r.Version}
			ids[w] = append(ids[w], r.ID)
		}
		hasDeleted := false
		for w := range ids {
			isDecided, err := m.discardRows(ctx, w.ledger, w.version, ids[w])
			if err != nil {
				return err
			}
			hasDeleted = hasDeleted || isDecided
		}
		more = hasDeleted && len(found) == limit // otherwise the next read would find the same rows
	}
	return remove(ctx, waitingRows{m})
}

// Seek implements [rheo.Store].
func (m *mongoStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	err := m.Engine.Seek(ctx, stream, group, after)
	if err == nil {
		_ = m.removeOrphans(withoutSession(ctx), m.orphans.RemoveAll) // the next seek, deletion or Trim continues
	}
	return err
}
