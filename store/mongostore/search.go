package mongostore

import (
	"context"
	"fmt"
	"math"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A search by time skips blocks of events that lie entirely outside its time range. It relies on time marks, which
// record each block's oldest and newest timestamp. This file reads, computes and saves the marks, and
// docs/design/search.md explains the search itself.

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	ctx, err := s.mongo.begin(ctx)
	if err != nil {
		return nil, err
	}
	found, err := s.mongo.stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return searchLog{s.mongo, found}, nil
}

// searchLog implements [rheo.SearchLog].
type searchLog struct {
	store  *mongoStore
	stream *stream
}

func (l searchLog) StreamID() string { return l.stream.identity }

func (l searchLog) MeasuresCheaply() bool { return true }

// HasIndexFor ignores the time indexes. They find the oldest and newest commits quickly, but not the first commit after
// a given time.
func (l searchLog) HasIndexFor(_ context.Context, r store.QueryRequest) (bool, error) {
	return slices.ContainsFunc(r.Where, func(p store.Predicate) bool {
		return p.Field != "timestamp" && filterPredicate(&p, l.store.schema.hasPayloadIndex.Load()) != nil
	}), nil
}

// timeMark is a document in the time_marks collection, which needs only the _id index.
type timeMark struct {
	ID     string `bson:"_id"` // see markID
	Oldest int64  `bson:"oldest"`
	Newest int64  `bson:"newest"`
}

// markID returns an _id that sorts by stream, partition and last sequence number. The tab is a safe separator because
// log names never contain one.
func (l searchLog) markID(b store.Block) string {
	return fmt.Sprintf("%s\t%s/%04d/%019d/%d", l.stream.log, l.stream.identity, b.Partition, b.Last, b.First)
}

func selectIDsBetween(first, end string) bson.D {
	return bson.D{{Key: "_id", Value: bson.D{{Key: "$gte", Value: first}, {Key: "$lt", Value: end}}}}
}

func (m *mongoStore) deleteTimeMarks(ctx context.Context, log string) error {
	_, err := m.timeMarks().DeleteMany(ctx, selectIDsBetween(log+"\t", log+"\n"))
	return m.writeError(ctx, err)
}

func (l searchLog) ReadMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	ctx, err = l.store.begin(ctx)
	if err != nil {
		return nil, err
	}
	ids := make([]string, len(blocks))
	byID := make(map[string]store.Block, len(blocks))
	for i, b := range blocks {
		ids[i] = l.markID(b)
		byID[ids[i]] = b
	}
	var found []timeMark
	cursor, err := l.store.timeMarks().Find(ctx, withID(ids), options.Find().SetBatchSize(int32(len(ids))+1))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	for _, m := range found {
		marks = append(marks, store.TimeMark{Block: byID[m.ID], Oldest: m.Oldest, Newest: m.Newest})
	}
	return marks, l.store.readError(ctx, err)
}

// commitTimes is the result of the timesOfCommits projection.
type commitTimes struct {
	Partition int     `bson:"partition"`
	First     int64   `bson:"first"`
	Last      int64   `bson:"last"`
	Trimmed   int64   `bson:"trimmed"`
	Times     []int64 `bson:"times"`
	IsErased  []bool  `bson:"erased"`
}

var timesOfCommits = bson.M{
	"partition": 1, "first": 1, "last": 1, "trimmed": 1,
	"times":  bson.M{"$map": bson.M{"input": "$events", "in": "$$this.at"}},
	"erased": bson.M{"$map": bson.M{"input": "$events", "in": bson.M{"$eq": bson.A{"$$this.payload", ""}}}},
}

// MeasureMarks computes the blocks' time marks, using a projection so that the server sends no payloads.
func (l searchLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	ctx, err := l.store.begin(ctx)
	if err != nil {
		return nil, err
	}
	// The partitions' ends aren't known yet. Blocks that extend beyond the commits we find are dropped below.
	measurement := storeparts.NewMeasurement(blocks, func(int) int64 { return math.MaxInt64 })
	var filters bson.A
	for partition, ranges := range measurement.Ranges() {
		for _, r := range ranges {
			filters = append(filters, eventRange{partition, r.From, r.To}.selectCommits(l.stream.log))
		}
	}
	var found []commitTimes
	cursor, err := l.store.collections.log.Find(ctx, anyOf(filters), options.Find().SetProjection(timesOfCommits).SetBatchSize(store.MaxBatch))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return nil, l.store.readError(ctx, err)
	}
	seen := make(map[int]int64) // the highest sequence number, by partition
	for _, c := range found {
		seen[c.Partition] = max(seen[c.Partition], c.Last)
		for i, timestamp := range c.Times {
			sequence := c.First + int64(i)
			if sequence > c.Trimmed {
				measurement.Add(c.Partition, sequence, timestamp, c.IsErased[i])
			}
		}
	}
	return slices.DeleteFunc(measurement.Marks(), func(m store.TimeMark) bool { return m.Last > seen[m.Partition] }), nil
}

func (l searchLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	ctx, err := l.store.begin(ctx)
	if err != nil {
		return err
	}
	var writes []mongo.WriteModel
	for _, m := range marks {
		if m.Last <= l.stream.last(m.Partition) {
			id := l.markID(m.Block)
			writes = append(writes, mongo.NewReplaceOneModel().SetUpsert(true).
				SetFilter(bson.D{{Key: "_id", Value: id}}).SetReplacement(timeMark{ID: id, Oldest: m.Oldest, Newest: m.Newest}))
		}
	}
	for partition := range storeparts.GroupMarks(marks) {
		if first := l.stream.first(partition); first > 1 {
			trimmed := selectIDsBetween(l.markID(store.Block{Partition: partition}), l.markID(store.Block{Partition: partition, Last: first}))
			writes = append(writes, mongo.NewDeleteManyModel().SetFilter(trimmed))
		}
	}
	if len(writes) == 0 {
		return nil
	}
	_, err = l.store.timeMarks().BulkWrite(ctx, writes)
	return l.store.writeError(ctx, err)
}
