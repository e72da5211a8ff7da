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
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file acknowledges events in your transaction. It must not change the ledger, because each renewal and each other
// transaction would conflict with it. So it inserts a note for each event, and the ledger gets these after the commit
// (notes.go).
//
// The order of its steps matters:
//
//  1. Insert the notes, in the transaction. If an event has one already, another transaction was first.
//  2. Read the ledgers, outside of the transaction, and check the leases on a copy.
//  3. Delete the new notes of the events whose lease is lost.
//
// A note is deleted only after the ledger has finished its event. So step 1 or step 2 shows an earlier acknowledgement, but only in this order.
// TestTwoHolders checks that, and docs/design/transactions.md has the whole protocol.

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
	settle := storekit.NewSettle(r, g.plan, time.Time{})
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

// checkLeases applies the settlements to copies of the ledgers, so that settle has their results. It writes nothing.
func (t *txStore) checkLeases(outside, inTx context.Context, g *group, settle *storekit.Settle, newNotes map[string]bool) error {
	// The snapshot of the transaction is too old for this, and so can be what a majority has.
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
			if hadNote { // the event is acknowledged already, so this lease must count as lost
				l.Finish([]ledger.Range{{From: ref.Sequence, To: ref.Sequence}})
			}
		}
		settle.Apply(d.Partition, l, 0)
	}
	return nil
}

// listEarlier returns the events that must be finished before those of a settle, because they come before them in the order of their key or partition.
func listEarlier(settle *storekit.Settle) (earlier []delivery.Range) {
	for _, partition := range settle.Partitions() {
		for _, ref := range settle.Earlier(partition) {
			earlier = append(earlier, delivery.Range{Partition: partition, From: ref.Sequence, To: ref.Sequence})
		}
	}
	return earlier
}

// finishEarlier finishes those of the earlier events in l that have a note. Usually the note came with the ledger. Otherwise only the
// transaction sees it: it has written the note itself, or somebody has deleted the note just after the ledger was read.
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

// insertNotes returns the IDs of the notes that are new. It uses upserts, because an insert of a duplicate would end the transaction.
func (t *txStore) insertNotes(ctx context.Context, g *group, settle *storekit.Settle) (map[string]bool, error) {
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
