package mongostore

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// All calls in a process share a stream's cached bounds, and a call that has refreshed them answers from the cache
// afterwards. The bounds must therefore never fall, unless the database has gone back in time, as after a restore. This
// file is the only place that lowers them.
//
// A reply with lower bounds is no proof, because it may have been overtaken by a later one, or come from a new primary
// whose majority reads still lag. So we ask again, with the local read concern, and lower a bound only if it hasn't
// changed since before that read. TestLateReplyLeavesTheEnd and TestLaggingReadLeavesTheEnd check both cases.

// lowerFirsts lowers the cached bounds of each partition in which the database has undone a trim.
func (m *mongoStore) lowerFirsts(ctx context.Context, s *stream) error {
	known := s.firstSequences()
	var d streamDocument
	latest := m.collections.streams.Clone(options.Collection().SetReadConcern(readconcern.Local()))
	err := latest.FindOne(ctx, append(selectStream(s.name, s.log), bson.E{Key: "created_at", Value: s.createdAt.UnixMicro()})).Decode(&d)
	if errors.Is(err, mongo.ErrNoDocuments) { // the stream has just been deleted, which the next command reveals
		return nil
	}
	if err != nil {
		return m.readError(ctx, err)
	}
	for p := range known {
		if d.first(p) >= known[p] || !s.firsts[p].CompareAndSwap(known[p], d.first(p)) {
			continue
		}
		s.trims.Add(1)
		s.commits.removeStream(s.log)
		if _, err := m.readLast(ctx, s, p); err != nil && !errors.Is(err, storeparts.ErrNoStream) {
			return err
		}
	}
	return nil
}

// lowerLast lowers a partition's cached end from known to last, if the log no longer reaches known.
func (m *mongoStore) lowerLast(ctx context.Context, s *stream, partition int, known, last int64) error {
	latest := m.collections.log.Clone(options.Collection().SetReadConcern(readconcern.Local()))
	filter := bson.D{{Key: "stream", Value: s.log}, {Key: "partition", Value: partition}, {Key: "last", Value: bson.D{{Key: "$gte", Value: known}}}}
	err := latest.FindOne(ctx, filter, options.FindOne().SetProjection(commitEndFields)).Err()
	if !errors.Is(err, mongo.ErrNoDocuments) {
		return m.readError(ctx, err)
	}
	s.lasts[partition].CompareAndSwap(known, max(last, s.first(partition)-1))
	s.commits.removeStream(s.log)
	return nil
}
