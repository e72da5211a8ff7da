package mongostore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file acknowledges events in a user's transaction. Writing the ledger there would conflict with every lease
// renewal and every other transaction, so the transaction inserts a small note per event instead, which is applied to
// the ledger after the commit (notes.go). The steps are:
//
//  1. Insert the notes in the transaction. If an event already has a note, another transaction acknowledged it first.
//  2. Read the ledgers outside the transaction, and check the leases against those copies.
//  3. Delete the new notes of any events whose lease was lost.
//
// The order matters. A note is deleted only after the ledger has finished its event, so an earlier acknowledgement that
// step 1 misses is certain to show up in step 2. See TestTwoHolders and docs/design/transactions.md.

// Settle implements [rheo.Store].
func (t *txStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Outcome != store.Acknowledge }) {
		return nil, fmt.Errorf("%w: a transaction can only acknowledge events", rheo.ErrUnsupported)
	}
	outside, inTx, err := t.begin(ctx)
	if err != nil {
		return nil, err
	}
	g, err := t.mongo.group(outside, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	settle := storeparts.NewSettle(r, g.plan, time.Time{})
	if len(settle.Partitions()) == 0 {
		return settle.Results(), nil
	}
	newNotes, err := t.insertNotes(inTx, g, settle)
	if err != nil {
		return nil, err
	}
	if err := t.checkLeases(outside, inTx, g, settle, newNotes); err != nil {
		return nil, err
	}
	results := settle.Results()
	refused := newNotes
	for i, s := range r.Settlements {
		if results[i] == nil {
			delete(refused, noteID(g, s.Lease.Partition, s.Lease.Sequence))
		}
	}
	if len(refused) > 0 {
		_, err = t.mongo.collections.ledgers.DeleteMany(inTx, withID(slices.Collect(maps.Keys(refused))))
	}
	return results, t.convertError(inTx, err)
}

// checkLeases applies the settlements to in-memory copies of the ledgers, only to fill in settle's results.
func (t *txStore) checkLeases(outside, inTx context.Context, g *group, settle *storeparts.Settle, newNotes map[string]bool) error {
	// Use the local read concern, because both the transaction's snapshot and a majority read could be stale.
	latest := t.mongo.collections.ledgers.Clone(options.Collection().SetReadConcern(readconcern.Local()))
	earlier := listEarlier(settle)
	documents, err := t.mongo.readLedgersIn(outside, latest, g, settle.Partitions(), earlier)
	if err != nil {
		return err
	}
	for _, d := range documents {
		l, err := d.decodeLedger()
		if err != nil {
			return err
		}
		if err := t.finishEarlier(inTx, g, d, l, earlier); err != nil {
			return err
		}
		for _, ref := range settle.Refs(d.Partition) {
			hadNote := !newNotes[noteID(g, d.Partition, ref.Sequence)]
			if hadNote { // the event was already acknowledged, so treat this lease as lost
				l.Finish([]ledger.Range{{From: ref.Sequence, To: ref.Sequence}})
			}
		}
		settle.Apply(d.Partition, l)
	}
	return nil
}

// listEarlier returns the events that must be finished before those being settled, to preserve the order of their key
// or partition.
func listEarlier(settle *storeparts.Settle) (earlier []delivery.Range) {
	for _, partition := range settle.Partitions() {
		for _, ref := range settle.Earlier(partition) {
			earlier = append(earlier, delivery.Range{Partition: partition, From: ref.Sequence, To: ref.Sequence})
		}
	}
	return earlier
}

// finishEarlier marks each earlier event as finished in l if the event has a note. Most notes were read along with the
// ledger. The rest are visible only inside the transaction, either because it wrote them itself or because they were
// deleted just after the ledger was read.
func (t *txStore) finishEarlier(inTx context.Context, g *group, d *ledgerDocument, l *ledger.Ledger, earlier []delivery.Range) error {
	finish := func(notes []note) {
		for _, n := range notes {
			l.Finish([]ledger.Range{{From: n.Sequence, To: n.Sequence}})
		}
	}
	finish(d.notes)
	var ids []string
	for _, event := range earlier {
		if event.Partition == d.Partition && l.IsOpen(event.From) {
			ids = append(ids, noteID(g, d.Partition, event.From))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	var notes []note
	cursor, err := t.mongo.collections.ledgers.Find(inTx, withID(ids))
	if err == nil {
		err = cursor.All(inTx, &notes)
	}
	finish(notes)
	return t.convertError(inTx, err)
}

// insertNotes writes a note for each event, and returns the IDs of the notes that didn't exist yet. It uses upserts
// because a duplicate key error would abort the transaction.
func (t *txStore) insertNotes(ctx context.Context, g *group, settle *storeparts.Settle) (map[string]bool, error) {
	var ids []string
	var models []mongo.WriteModel
	for _, p := range settle.Partitions() {
		for _, ref := range settle.Refs(p) {
			id := noteID(g, p, ref.Sequence)
			fields := bson.D{{Key: "partition", Value: p}, {Key: "acked", Value: ref.Sequence}, {Key: "token", Value: newToken()}}
			ids = append(ids, id)
			models = append(models, mongo.NewUpdateOneModel().SetUpsert(true).
				SetFilter(withID([]string{id})).SetUpdate(bson.D{{Key: "$setOnInsert", Value: fields}}))
		}
	}
	result, err := t.mongo.collections.ledgers.BulkWrite(ctx, models)
	if err != nil {
		return nil, t.convertError(ctx, err)
	}
	isNew := make(map[string]bool, len(ids))
	for i := range result.UpsertedIDs {
		isNew[ids[i]] = true
	}
	return isNew, nil
}
