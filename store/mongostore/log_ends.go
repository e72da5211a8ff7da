package mongostore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file reads where each partition ends, and caches the result in stream.lasts for all calls in the process.

// commitEnd is the projection of a commit that says where it ends.
type commitEnd struct {
	Stream    string `bson:"stream"`
	Partition int    `bson:"partition"`
	Last      int64  `bson:"last"`
}

var commitEndFields = bson.D{{Key: "_id", Value: 0}, {Key: "stream", Value: 1}, {Key: "partition", Value: 1}, {Key: "last", Value: 1}}

// updateLasts refreshes the cached end of every partition, after moving the staged events.
func (m *mongoStore) updateLasts(ctx context.Context, s *stream) error {
	// After this long, there may be so many new commits that reading only each partition's last commit is cheaper.
	const maxAge = time.Minute
	now := time.Now().UnixNano()
	read := m.readNewLasts
	if at := s.lastsReadAt.Load(); at == 0 || now-at > int64(maxAge) {
		read = m.readAllLasts
	}
	err := read(ctx, s)
	if err == nil {
		s.lastsReadAt.Store(now)
	}
	return err
}

// readNewLasts finds the partitions' ends with one command, by reading from each last known commit onward. If that
// commit is gone, as after a restore, it reads the partition's end separately.
func (m *mongoStore) readNewLasts(ctx context.Context, s *stream) error {
	filters := make(bson.A, len(s.lasts))
	unconfirmed := make([]int64, len(s.lasts))
	for p := range s.lasts {
		unconfirmed[p] = s.last(p)
		filters[p] = bson.D{
			{Key: "stream", Value: s.log}, {Key: "partition", Value: p}, {Key: "last", Value: bson.D{{Key: "$gte", Value: unconfirmed[p]}}},
		}
	}
	ends, err := readAll[commitEnd](ctx, m, m.newLogRead(anyOf(filters), commitEndFields, s))
	if err != nil {
		return err
	}
	for _, end := range ends {
		if end.Last == closedLast {
			return m.forgetStream(s.log)
		}
		s.raiseLast(end.Partition, end.Last)
		unconfirmed[end.Partition] = 0
	}
	for p, last := range unconfirmed {
		if last > 0 && err == nil {
			_, err = m.readLast(ctx, s, p)
		}
	}
	return err
}

// readAllLasts reads the last commit of every partition.
func (m *mongoStore) readAllLasts(ctx context.Context, s *stream) error {
	const parallel = 8
	// With many partitions, try a single aggregation first. If it fails, the separate reads below report the cause.
	if len(s.lasts) > parallel {
		isRead, err := m.readLastsOf(ctx, []string{s.name}, []*stream{s})
		if err == nil && isRead[s] {
			return nil
		}
	}
	errs := make([]error, len(s.lasts))
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(parallel, len(s.lasts)) {
		wg.Go(func() {
			for p := int(next.Add(1)) - 1; p < len(s.lasts); p = int(next.Add(1)) - 1 {
				_, errs[p] = m.readLast(ctx, s, p, s)
			}
		})
	}
	wg.Wait()
	for p, err := range errs {
		if isPoolCleared(err) {
			_, err = m.readLast(ctx, s, p, s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readLast returns where one partition ends, and refreshes the cached end. Pass s in withStaged too if its staged events
// must be moved first.
func (m *mongoStore) readLast(ctx context.Context, s *stream, partition int, withStaged ...*stream) (last int64, err error) {
	known := s.last(partition)
	filter := bson.D{{Key: "stream", Value: s.log}, {Key: "partition", Value: partition}}
	ends, err := readAll[commitEnd](ctx, m, m.newSortedLogRead(filter, bson.D{{Key: "last", Value: -1}}, 1, commitEndFields, withStaged...))
	if err != nil {
		return 0, err
	}
	if len(ends) > 0 {
		last = ends[0].Last
	}
	return last, m.applyLast(ctx, s, partition, known, last)
}

// applyLast caches the partition end that a read has found. The argument known is the value that was cached before that
// read.
func (m *mongoStore) applyLast(ctx context.Context, s *stream, partition int, known, last int64) error {
	if last == closedLast {
		return m.forgetStream(s.log)
	}
	if last < known {
		if err := m.lowerLast(ctx, s, partition, known, last); err != nil {
			return err
		}
	}
	s.raiseLast(partition, last)
	return nil
}

// readLastsOf refreshes the ends of all the streams' partitions with one command, and reports which streams still
// exist.
func (m *mongoStore) readLastsOf(ctx context.Context, names []string, streams []*stream) (map[*stream]bool, error) {
	byLog := make(map[string]*stream, len(streams))
	known := make(map[*stream][]int64, len(streams))
	for _, s := range streams {
		byLog[s.log] = s
		known[s] = s.info().Last
	}
	pipeline := mongo.Pipeline{
		{{Key: "$match", Value: withNames(names)}},
		{{Key: "$project", Value: bson.D{
			{Key: "stream", Value: bson.D{{Key: "$ifNull", Value: bson.A{"$log", "$_id"}}}},
			{Key: "partition", Value: bson.D{{Key: "$range", Value: bson.A{0, "$partitions"}}}},
		}}},
		{{Key: "$unwind", Value: "$partition"}},
		m.lookUpCommit(0, -1, commitEndFields),
		{{Key: "$project", Value: bson.D{
			{Key: "_id", Value: 0},
			{Key: "stream", Value: 1},
			{Key: "partition", Value: 1},
			{Key: "last", Value: bson.D{{Key: "$sum", Value: "$commit.last"}}},
		}}},
	}
	ends, err := readAll[commitEnd](ctx, m, logRead{from: m.collections.streams, pipeline: pipeline, streams: streams})
	if err != nil {
		return nil, err
	}
	isRead := make(map[*stream]bool, len(streams))
	for _, end := range ends {
		s := byLog[end.Stream]
		if s == nil || end.Partition >= len(s.lasts) {
			continue
		}
		err := m.applyLast(ctx, s, end.Partition, known[s][end.Partition], end.Last)
		if err != nil && !errors.Is(err, storeparts.ErrNoStream) {
			return nil, err
		}
		isRead[s] = err == nil
		if !isRead[s] {
			delete(byLog, end.Stream)
		}
	}
	return isRead, nil
}

// lookUpCommit returns a $lookup stage that joins each input document, by its stream and partition fields, to one
// commit. The stage picks the first (direction 1) or last (direction -1) commit with last > after, and stores it in the
// array field "commit". The argument after is a sequence number or a field path.
func (m *mongoStore) lookUpCommit(after any, direction int, fields bson.D) bson.D {
	compare := func(op, field, variable string) bson.D { return bson.D{{Key: op, Value: bson.A{field, variable}}} }
	conditions := bson.A{compare("$eq", "$stream", "$$stream"), compare("$eq", "$partition", "$$partition"), compare("$gt", "$last", "$$after")}
	return bson.D{{Key: "$lookup", Value: bson.D{
		{Key: "from", Value: m.collections.log.Name()},
		{Key: "let", Value: bson.D{{Key: "stream", Value: "$stream"}, {Key: "partition", Value: "$partition"}, {Key: "after", Value: after}}},
		{Key: "pipeline", Value: mongo.Pipeline{
			{{Key: "$match", Value: bson.D{{Key: "$expr", Value: bson.D{{Key: "$and", Value: conditions}}}}}},
			{{Key: "$sort", Value: bson.D{{Key: "last", Value: direction}}}},
			{{Key: "$limit", Value: 1}},
			{{Key: "$project", Value: fields}},
		}},
		{Key: "as", Value: "commit"},
	}}}
}
