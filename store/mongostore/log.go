package mongostore

import (
	"cmp"
	"context"
	"math"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Callers ask for events by sequence, but the log consists of commits, which have several events each. This file finds
// the commits for ranges of sequences, in the cache or in the database:
//
//	commits:  1-3, 4-4, 5-9, 10-12
//	wanted:   events 3 to 6
//	read:     the commits 1-3, 4-4 and 5-9

// eventRange is a range of sequences of one partition. It includes both ends.
type eventRange struct {
	partition int
	from, to  int64
}

// selectCommits returns a filter for the commits that have events of the range. No commit has more than MaxBatch events, so the
// last one ends before to + MaxBatch. With this bound, MongoDB reads only a small part of an index.
func (r eventRange) selectCommits(log string) bson.D {
	return bson.D{
		{Key: "stream", Value: log},
		{Key: "partition", Value: r.partition},
		{Key: "last", Value: bson.D{{Key: "$gte", Value: r.from}, {Key: "$lt", Value: add(r.to, store.MaxBatch)}}},
		{Key: "first", Value: bson.D{{Key: "$gt", Value: r.from - store.MaxBatch}, {Key: "$lte", Value: r.to}}},
	}
}

// add returns the sum of a sequence and a positive number, or the largest sequence if that is less.
func add(sequence, n int64) int64 {
	if sequence > math.MaxInt64-n {
		return math.MaxInt64
	}
	return sequence + n
}

// joinRanges sorts the ranges and joins those that touch.
func joinRanges(ranges []eventRange) []eventRange {
	slices.SortFunc(ranges, func(x, y eventRange) int {
		return cmp.Or(cmp.Compare(x.partition, y.partition), cmp.Compare(x.from, y.from))
	})
	joined := ranges[:0]
	for _, r := range ranges {
		if n := len(joined); n > 0 && joined[n-1].partition == r.partition && joined[n-1].to+1 >= r.from {
			joined[n-1].to = max(joined[n-1].to, r.to)
			continue
		}
		joined = append(joined, r)
	}
	return joined
}

// selectRanges returns a filter for the commits that have events of the ranges, and the number of events in the ranges.
func (s *stream) selectRanges(ranges []eventRange) (filter bson.D, count int64) {
	filters := make(bson.A, len(ranges))
	for i, r := range ranges {
		log := s.log
		if r.to < s.first(r.partition) {
			log = keptLog(s.log)
		}
		filters[i] = r.selectCommits(log)
		count = add(count, add(r.to-r.from, 1))
	}
	return anyOf(filters), count
}

// splitAtFirst splits the ranges at the first event of the partition. The part before it has the events that Trim has kept.
func (s *stream) splitAtFirst(ranges []eventRange) []eventRange {
	split := make([]eventRange, 0, len(ranges))
	for _, r := range ranges {
		if first := s.first(r.partition); r.from < first && r.to >= first {
			split = append(split, eventRange{r.partition, r.from, first - 1})
			r.from = first
		}
		split = append(split, r)
	}
	return split
}

// findCommits reads the commits that have events of the ranges, by partition and sequence.
func (m *mongoStore) findCommits(ctx context.Context, s *stream, ranges []eventRange) ([]*commit, error) {
	filter, count := s.selectRanges(s.splitAtFirst(ranges))
	o := options.Find().SetSort(bson.D{{Key: "partition", Value: 1}, {Key: "last", Value: 1}})
	if count <= 10*store.MaxBatch {
		o.SetLimit(count).SetBatchSize(int32(count) + 1) // all commits in one reply
	}
	return m.findCommitsWhere(ctx, filter, o)
}

func (m *mongoStore) findCommitsWhere(ctx context.Context, filter bson.D, o *options.FindOptionsBuilder) ([]*commit, error) {
	return m.findProjectedCommits(ctx, filter, o.SetProjection(withoutHashes))
}

// findCommitsWithoutPayloads gives every event the payload "null", because an entry without one counts as missing.
// The result must not get into the commit cache.
func (m *mongoStore) findCommitsWithoutPayloads(ctx context.Context, filter bson.D, o *options.FindOptionsBuilder) ([]*commit, error) {
	projection := bson.D{{Key: "terms", Value: 0}, {Key: "events.payload", Value: 0}}
	found, err := m.findProjectedCommits(ctx, filter, o.SetProjection(projection))
	for _, c := range found {
		for i := range c.Events {
			if c.Events[i].At != 0 { // a trim leaves empty entries behind
				c.Events[i].Payload = "null"
			}
		}
	}
	return found, err
}

func (m *mongoStore) findProjectedCommits(ctx context.Context, filter bson.D, o *options.FindOptionsBuilder) ([]*commit, error) {
	var found []*commit
	cursor, err := m.collections.log.Find(ctx, filter, o)
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	for _, c := range found {
		if c.Last == closedLast {
			return nil, m.forgetStream(c.Stream)
		}
		if err := c.checkContent(); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// loadedCommits has commits in memory, sorted, by log and partition.
type loadedCommits map[partitionName][]*commit

func newLoadedCommits(all []*commit) loadedCommits {
	slices.SortFunc(all, func(x, y *commit) int { return cmp.Compare(x.First, y.First) })
	loaded := make(loadedCommits)
	for _, c := range all {
		name := partitionName{c.Stream, c.Partition}
		sorted := loaded[name]
		if len(sorted) == 0 || sorted[len(sorted)-1].First != c.First {
			loaded[name] = append(sorted, c)
		}
	}
	return loaded
}

// findCommit returns the commit that has the content of an event, or nil.
func (l loadedCommits) findCommit(s *stream, partition int, sequence int64) *commit {
	for _, log := range []string{s.log, keptLog(s.log)} {
		if c := searchCommits(l[partitionName{log, partition}], sequence); c != nil && c.hasEvent(sequence) {
			return c
		}
	}
	return nil
}

// findEvent returns an event. If it is missing or was erased, the result is empty.
func (l loadedCommits) findEvent(s *stream, partition int, sequence int64) rheo.Event {
	if c := l.findCommit(s, partition, sequence); c != nil {
		return c.eventAt(sequence)
	}
	return rheo.Event{}
}

// hasAll reports whether no event of the ranges is missing.
func (l loadedCommits) hasAll(s *stream, ranges []eventRange) bool {
	for _, r := range ranges {
		for sequence := r.from; sequence <= r.to; sequence++ {
			if l.findCommit(s, r.partition, sequence) == nil {
				return false
			}
		}
	}
	return true
}

// loadCommits returns the commits that have events of the ranges. It takes them from the cache, and reads the
// others with one command. If some are missing, it looks whether another process has removed them from the log meanwhile.
func (m *mongoStore) loadCommits(ctx context.Context, s *stream, ranges []eventRange) (loadedCommits, error) {
	known, unknown := s.splitRanges(ranges)
	if len(unknown) == 0 {
		return newLoadedCommits(known), nil
	}
	loaded, err := m.readCommits(ctx, s, unknown, known)
	if err != nil || loaded.hasAll(s, ranges) {
		return loaded, err
	}
	trims := s.trims.Load()
	if _, err := m.findStream(ctx, s.name); err != nil {
		return nil, err
	}
	if s.trims.Load() == trims {
		return loaded, nil
	}
	return m.readCommits(ctx, s, ranges, nil)
}

// readCommits reads the commits of the ranges from the database, and returns them together with the known commits.
func (m *mongoStore) readCommits(ctx context.Context, s *stream, ranges []eventRange, known []*commit) (loadedCommits, error) {
	erasedAt := s.erasedAt.Load()
	found, err := m.findCommits(ctx, s, ranges)
	if err != nil {
		return nil, err
	}
	s.cacheCommits(found, erasedAt)
	return newLoadedCommits(append(known, found...)), nil
}

// cacheCommits puts commits into the cache, unless events were erased after they were read.
func (s *stream) cacheCommits(found []*commit, erasedAt int64) {
	for _, c := range found {
		if s.erasedAt.Load() == erasedAt {
			s.commits.add(c)
		}
	}
}

// splitRanges returns the commits of the ranges that are in the cache, and the parts of the ranges that it lacks.
func (s *stream) splitRanges(ranges []eventRange) (known []*commit, unknown []eventRange) {
	for _, r := range s.splitAtFirst(ranges) {
		log := s.log
		if r.to < s.first(r.partition) {
			log = keptLog(s.log)
		}
		for next := r.from; next <= r.to; {
			c := s.commits.findCommit(log, r.partition, next)
			if c == nil {
				unknown = append(unknown, eventRange{r.partition, next, r.to})
				break
			}
			known = append(known, c)
			next = c.Last + 1
		}
	}
	return known, unknown
}

// intersectRanges returns the parts of the ranges that lie between from and to. The ranges are sorted.
func intersectRanges(ranges []store.Range, from, to int64) []store.Range {
	var parts []store.Range
	first, _ := slices.BinarySearchFunc(ranges, from, func(r store.Range, from int64) int { return cmp.Compare(r.To, from) })
	for _, r := range ranges[first:] {
		if r.From > to {
			break
		}
		parts = append(parts, store.Range{From: max(r.From, from), To: min(r.To, to)})
	}
	return parts
}
