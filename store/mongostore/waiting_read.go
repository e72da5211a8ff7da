package mongostore

import (
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file reads waiting rows, which store a ledger's long-waiting events outside its document (waiting.go). A
// ledger's rows form a set, and one key's rows form a lane.
//
// A ledger can have millions of rows, so every query must have a limit, and must filter and sort on the fields of a
// single index (schema.go).

// findOpen returns a ledger's unfinished events within r. If the waiting rows changed during the read, it errs on the
// safe side and returns every event in r that could have been unfinished.
func (m *mongoStore) findOpen(ctx context.Context, u *ledgerUpdate, r store.Range) (open []store.Range, err error) {
	sequences, err := waiting.OpenIn(ctx, u.ledger, waitingRows{m}, r.From, r.To)
	if err != nil {
		return nil, err
	}
	for _, sequence := range sequences {
		open = store.ExtendRanges(open, sequence)
	}
	rows := u.ledger.Rows()
	mayBeInRows := rows.Count > 0 && rows.Floor <= r.To && r.From <= u.ledger.Cursor()
	if !mayBeInRows {
		return open, nil
	}
	d, err := m.findLedger(ctx, u.old.ID)
	if err != nil {
		return nil, err
	}
	current, err := d.decodeLedger()
	if err != nil || current.Rows().Stamp == rows.Stamp { // the stamp changes whenever the rows change
		return open, err
	}
	return []store.Range{{From: max(r.From, u.ledger.Frontier()+1), To: min(r.To, u.ledger.Cursor())}}, nil
}

// Waiting implements [delivery.WaitingReader].
func (g *groupStorage) Waiting(int) waiting.Source { return waitingRows{g.mongoStore} }

// Waiting implements [delivery.WaitingReader].
func (c commitReader) Waiting(partition int) waiting.Source { return c.storage.Waiting(partition) }

// waitingRows implements [waiting.Source] and [waiting.Sets].
type waitingRows struct{ store *mongoStore }

// Rows implements [waiting.Source].
func (w waitingRows) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return rowsOf(w.findDocuments(ctx, bson.D{{Key: "set", Value: set}, atLeast("to", from)}, limit, "to"))
}

// Heads implements [waiting.Source].
func (w waitingRows) Heads(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return rowsOf(w.findDocuments(ctx, bson.D{{Key: "head_of", Value: set}, atLeast("turn", from)}, limit, "turn", "to"))
}

// maxLanesInPipeline keeps a pipeline below the 50 stages that the small tiers of Atlas allow.
const maxLanesInPipeline = 45

// Lanes implements [waiting.Source].
func (w waitingRows) Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]waiting.Row, error) {
	return w.LanesFrom(ctx, set, lanes, 0, limit)
}

// LanesFrom is like Lanes, but skips the rows whose rank is below the given one.
func (w waitingRows) LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]waiting.Row, error) {
	firstRows := func(lanes []int64, limit int) mongo.Pipeline {
		filter := bson.D{{Key: "lane", Value: bson.D{{Key: "$in", Value: lanes}}}, {Key: "set", Value: set}, atLeast("rank", rank)}
		return selectFirst(filter, limit, "lane", "set", "rank", "to")
	}
	readTogether := func(lanes []int64, limit int) ([]waiting.Row, error) { // limit applies to the total
		return rowsOf(w.runPipeline(ctx, firstRows(lanes, limit), limit))
	}
	readEach := func(lanes []int64, limit int) (all []waiting.Row, err error) { // limit applies per lane
		for some := range slices.Chunk(lanes, maxLanesInPipeline) {
			pipeline := firstRows(some[:1], limit)
			for lane := range slices.Chunk(some[1:], 1) {
				union := bson.D{{Key: "coll", Value: w.store.collections.waiting.Name()}, {Key: "pipeline", Value: firstRows(lane, limit)}}
				pipeline = append(pipeline, bson.D{{Key: "$unionWith", Value: union}})
			}
			rows, err := rowsOf(w.runPipeline(ctx, pipeline, len(some)*limit))
			if err != nil {
				return nil, err
			}
			all = append(all, rows...)
		}
		return all, nil
	}
	return waiting.ScanLanes(lanes, limit, readTogether, readEach)
}

// NextSet implements [waiting.Sets].
func (w waitingRows) NextSet(ctx context.Context, after int64) (set int64, encoded []byte, err error) {
	found, err := w.findDocuments(ctx, bson.D{{Key: "set", Value: bson.D{{Key: "$gt", Value: after}}}}, 1, "set")
	if err != nil || len(found) == 0 {
		return 0, nil, err
	}
	d, err := w.store.findLedger(ctx, found[0].Ledger)
	if err != nil {
		return 0, nil, err
	}
	return found[0].Set, d.Data, nil
}

// RemoveRows implements [waiting.Sets].
func (w waitingRows) RemoveRows(ctx context.Context, set, from, to int64) error {
	between := bson.D{{Key: "$gte", Value: from}, {Key: "$lte", Value: to}}
	_, err := w.store.collections.waiting.DeleteMany(ctx, bson.D{{Key: "set", Value: set}, {Key: "to", Value: between}})
	return w.store.writeError(ctx, err)
}

func (w waitingRows) findDocuments(ctx context.Context, filter bson.D, limit int, order ...string) ([]rowDocument, error) {
	return w.runPipeline(ctx, selectFirst(filter, limit, order...), limit)
}

func (w waitingRows) runPipeline(ctx context.Context, pipeline mongo.Pipeline, limit int) (found []rowDocument, err error) {
	const maxBatch = 10_000
	ctx = withoutSession(ctx)
	cursor, err := w.store.collections.waiting.Aggregate(ctx, pipeline, options.Aggregate().SetBatchSize(int32(min(limit, maxBatch))+1))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	return found, w.store.readError(ctx, err)
}

func rowsOf(documents []rowDocument, err error) ([]waiting.Row, error) {
	rows := make([]waiting.Row, len(documents))
	for i, d := range documents {
		rows[i] = waiting.Row{ID: d.ID, From: d.From, To: d.To, Lane: d.Lane, Rank: d.Rank, Turn: d.Turn, Due: d.Due, Attempt: d.Attempt, Reason: d.Reason}
	}
	return rows, err
}
