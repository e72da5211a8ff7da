package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/store/waiting"
)

// Waiting rows hold the events that will wait a long time, which keeps their ledger small. This file writes the rows,
// and waiting_read.go reads them.
//
// The rows must change atomically with their ledger, without a transaction:
//
//  1. Insert the new rows without a set (the ID that ties them to a ledger), so that readers don't find them yet.
//  2. Swap the ledger (ledger_write.go). The new document lists the rows to add and remove.
//  3. Assign the set to the added rows, delete the removed rows, and clear the list.
//
// A writer can die after any step. A call that reads a ledger with a pending list therefore performs step 3 first, and
// removeOrphans cleans up after step 1. Step 3 must stay safe to repeat, however late, which relies on row IDs never
// being reused.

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

	// Set is noSet until step 3. For the first row of each key, that step also copies Set to a head_of field. With the
	// copy, each of the collection's indexes starts with a different field, so the planner cannot pick the wrong one.
	Set     int64  `bson:"set"`
	Ledger  string `bson:"ledger"`  // ledgerDocument.ID
	Version int64  `bson:"version"` // the ledger version that the writer read
}

// noSet marks a row that doesn't belong to a ledger yet.
const noSet = 0

// rowChanges is the list that step 2 stores in the ledger's document.
type rowChanges struct {
	Set     int64   `bson:"set"`
	Added   []int64 `bson:"added"`
	Removed []int64 `bson:"removed"`
	Token   int64   `bson:"token"` // distinguishes this list from later lists
}

// insertRows performs step 1, and attaches the list of changes to the new ledger document.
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
		return m.readError(ctx, err) // not ambiguous, since rows without a set are invisible
	}
	return nil
}

// finishRows performs step 3 for the ledgers that were written, and discards the new rows of those that had a conflict.
func (m *mongoStore) finishRows(ctx context.Context, updates []*ledgerUpdate) error {
	for _, u := range updates {
		if u.written {
			if err := m.applyRows(ctx, u.new); err != nil {
				return markAmbiguous(err, true)
			}
		} else if list := u.new.Waiting; list != nil && len(list.Added) > 0 {
			_, _ = m.discardRows(ctx, u.old.ID, u.old.Version, list.Added) // removeOrphans cleans up after a failure
		}
	}
	return nil
}

// applyRows performs step 3 for each ledger that has a pending list, retrying if a reply is lost.
func (m *mongoStore) applyRows(ctx context.Context, documents ...*ledgerDocument) error {
	for _, d := range documents {
		for lostReplies := 0; d.Waiting != nil; lostReplies++ {
			if err := m.applyList(ctx, d.ID, d.Waiting); err == nil {
				d.Waiting = nil
			} else if !m.mayHaveWritten(ctx, err) || lostReplies == maxLostReplies || hasConcernError(err) {
				return m.readError(ctx, err) // not ambiguous, since the swap already made the change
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

// discardRows deletes rows from step 1 whose ledger swap failed. While the ledger still has the version that the writer
// read, the swap might yet succeed, so discardRows deletes nothing and returns false.
func (m *mongoStore) discardRows(ctx context.Context, ledger string, version int64, ids []int64) (isDecided bool, err error) {
	d, err := m.findLedger(ctx, ledger)
	if err != nil || d.Version == version {
		return false, err
	}
	_, err = m.collections.waiting.DeleteMany(ctx, append(withID(ids), bson.E{Key: "set", Value: noSet}))
	return true, m.writeError(ctx, err)
}

// removeOrphans discards the rows that interrupted writers left behind. It then calls remove, a method of
// [waiting.Orphans], to delete the sets that no ledger uses.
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
		// If this fails, the next seek, deletion or Trim cleans up.
		_ = m.removeOrphans(withoutSession(ctx), m.orphans.RemoveAll)
	}
	return err
}
