package mongostore

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
)

// A read must include the events of committed transactions, but a separate command to look for them would slow down
// every program. So a read is wrapped in an aggregation that lists the streams with staged events, and then runs the
// read itself in a $unionWith stage. If there are staged events, we move them and read again.
//
// The order of the two parts matters. If the server read the log first, another process could move an event in between,
// and neither part would find it.

// stagedIn is the field by which the aggregation reports a stream with staged events.
const stagedIn = "staged_in"

// logRead is an aggregation that reads the log, directly or through another collection.
type logRead struct {
	from     *mongo.Collection
	pipeline mongo.Pipeline
	streams  []*stream // the streams whose staged events the result must include
	// onlyNames, unless it is nil, lists the only staged events that matter, by their stagedName. It requires one stream.
	onlyNames []string
}

// newLogRead returns a read of the commits that match filter, in no particular order.
func (m *mongoStore) newLogRead(filter, projection bson.D, streams ...*stream) logRead {
	pipeline := mongo.Pipeline{{{Key: "$match", Value: filter}}, {{Key: "$project", Value: projection}}}
	return logRead{from: m.collections.log, pipeline: pipeline, streams: streams}
}

// newSortedLogRead returns a read of the first limit commits that match filter. It needs a limit, because an aggregation
// reads up to 4 MB ahead of its caller.
func (m *mongoStore) newSortedLogRead(filter, order bson.D, limit int64, projection bson.D, streams ...*stream) logRead {
	pipeline := mongo.Pipeline{
		{{Key: "$match", Value: filter}}, {{Key: "$sort", Value: order}}, {{Key: "$limit", Value: limit}}, {{Key: "$project", Value: projection}},
	}
	return logRead{from: m.collections.log, pipeline: pipeline, streams: streams}
}

// startRead runs the aggregation, after moving the staged events as far as [storeparts.Mover.MoveForRead] does.
func (m *mongoStore) startRead(ctx context.Context, r logRead) (*peekedCursor, error) {
	if len(r.streams) == 0 {
		return m.startAggregation(ctx, r.from, r.pipeline)
	}
	read := bson.D{{Key: "$unionWith", Value: bson.D{{Key: "coll", Value: r.from.Name()}, {Key: "pipeline", Value: r.pipeline}}}}
	cursor, err := m.startAggregation(ctx, m.collections.scheduled, append(r.listStagedLogs(), read))
	if err != nil {
		return nil, err
	}
	hasMoved, err := m.moveForRead(ctx, r.streams, cursor.takeStagedLogs(ctx))
	if err == nil && !hasMoved {
		return cursor, nil
	}
	cursor.close(ctx)
	if err != nil {
		return nil, err
	}
	return m.startAggregation(ctx, r.from, r.pipeline)
}

// readAll is like startRead, but returns the whole result.
func readAll[T any](ctx context.Context, m *mongoStore, r logRead) (all []T, err error) {
	cursor, err := m.startRead(ctx, r)
	if err != nil {
		return nil, err
	}
	defer cursor.close(ctx)
	for cursor.Next(ctx) {
		var one T
		if err := cursor.Decode(&one); err != nil {
			return nil, m.readError(ctx, err)
		}
		all = append(all, one)
	}
	return all, m.readError(ctx, cursor.Err())
}

func (m *mongoStore) startAggregation(ctx context.Context, from *mongo.Collection, pipeline mongo.Pipeline) (*peekedCursor, error) {
	cursor, err := from.Aggregate(ctx, pipeline, options.Aggregate().SetBatchSize(largeBatch))
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	return &peekedCursor{Cursor: cursor}, nil
}

// listStagedLogs returns a pipeline that yields one document for each stream with staged events. MongoDB reads at most
// one index entry per stream, or per name.
func (r *logRead) listStagedLogs() mongo.Pipeline {
	if len(r.streams) == 1 { // much cheaper to plan than a $group
		filter := bson.D{{Key: "stream", Value: r.streams[0].log}, isStaged}
		if r.onlyNames != nil {
			filter = append(filter, bson.E{Key: "name", Value: bson.D{{Key: "$in", Value: r.onlyNames}}})
		}
		return mongo.Pipeline{
			{{Key: "$match", Value: filter}},
			{{Key: "$limit", Value: 1}},
			{{Key: "$project", Value: bson.D{{Key: "_id", Value: 0}, {Key: stagedIn, Value: "$stream"}}}},
		}
	}
	return mongo.Pipeline{
		{{Key: "$match", Value: append(withLogs(r.streams), isStaged)}},
		{{Key: "$sort", Value: bson.D{{Key: "stream", Value: 1}, {Key: "place", Value: 1}}}},
		{{Key: "$group", Value: bson.D{{Key: "_id", Value: "$stream"}}}},
		{{Key: "$project", Value: bson.D{{Key: "_id", Value: 0}, {Key: stagedIn, Value: "$_id"}}}},
	}
}

// moveForRead moves the staged events of those streams whose logs are listed, and reports whether to read again.
func (m *mongoStore) moveForRead(ctx context.Context, streams []*stream, logs []string) (hasMoved bool, err error) {
	for _, s := range streams {
		if !slices.Contains(logs, s.log) {
			continue
		}
		again, err := s.mover.MoveForRead(ctx)
		if m.isReadOnly(ctx, err) {
			err = m.awaitOtherMover(ctx, s)
		}
		if err != nil && !errors.Is(err, rheo.ErrNotFound) { // each read has its own way to handle a deleted stream
			return false, err
		}
		hasMoved = hasMoved || again
	}
	return hasMoved, nil
}

// peekedCursor is a cursor that can put back its current document. Iterate it with Next, because All ignores that.
type peekedCursor struct {
	*mongo.Cursor
	isPutBack bool
}

// Next advances to the next document.
func (c *peekedCursor) Next(ctx context.Context) bool {
	if c.isPutBack {
		c.isPutBack = false
		return true
	}
	return c.Cursor.Next(ctx)
}

// takeStagedLogs consumes the documents that come from listStagedLogs.
func (c *peekedCursor) takeStagedLogs(ctx context.Context) (logs []string) {
	for c.Next(ctx) {
		log, ok := c.Current.Lookup(stagedIn).StringValueOK()
		if !ok {
			c.isPutBack = true
			break
		}
		logs = append(logs, log)
	}
	return logs
}

func (c *peekedCursor) close(ctx context.Context) {
	_ = c.Close(ctx) // on failure, the server times the cursor out
}
