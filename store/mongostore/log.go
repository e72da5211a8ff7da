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

// Callers ask for events by sequence number, but the log consists of commits, each with one or more events. This file
// finds the commits that cover given ranges, in the cache or in the database:
//
//	commits:  1-3, 4-4, 5-9, 10-12
//	wanted:   events 3 to 6
//	read:     the commits 1-3, 4-4 and 5-9

// eventRange is an inclusive range of sequence numbers in one partition.
type eventRange struct {
	partition int
	from, to  int64
}

// selectCommits returns a filter for the commits that overlap the range. A commit has at most MaxBatch events, which
// lets us bound first and last on both sides and keeps the index scan short.
func (r eventRange) selectCommits(log string) bson.D {
	return bson.D{
		{Key: "stream", Value: log},
		{Key: "partition", Value: r.partition},
		{Key: "last", Value: bson.D{{Key: "$gte", Value: r.from}, {Key: "$lt", Value: add(r.to, store.MaxBatch)}}},
		{Key: "first", Value: bson.D{{Key: "$gt", Value: r.from - store.MaxBatch}, {Key: "$lte", Value: r.to}}},
	}
}

// add returns sequence+n for a positive n, saturating at math.MaxInt64.
func add(sequence, n int64) int64 {
	if sequence > math.MaxInt64-n {
		return math.MaxInt64
	}
	return sequence + n
}

// joinRanges sorts the ranges in place, and merges those that overlap or are adjacent.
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

// selectRanges returns a filter for the commits that overlap the ranges, and the number of events in the ranges. For a
// range that has been trimmed from the log, the filter selects the retained copies.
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

// splitAtFirst splits each range at the start of its partition, because earlier events exist only as retained copies.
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

// findCommits reads the commits that overlap the ranges, ordered by partition and sequence number.
func (m *mongoStore) findCommits(ctx context.Context, s *stream, ranges []eventRange) ([]*commit, error) {
	filter, count := s.selectRanges(s.splitAtFirst(ranges))
	o := options.Find().SetSort(bson.D{{Key: "partition", Value: 1}, {Key: "last", Value: 1}})
	if count <= 10*store.MaxBatch {
		o.SetLimit(count).SetBatchSize(int32(count) + 1) // fetch all commits in one reply
	}
	return m.findCommitsWhere(ctx, filter, o)
}

func (m *mongoStore) findCommitsWhere(ctx context.Context, filter bson.D, o *options.FindOptionsBuilder) ([]*commit, error) {
	var found []*commit
	cursor, err := m.collections.log.Find(ctx, filter, o.SetProjection(withoutHashes))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	if err := m.checkCommits(found...); err != nil {
		return nil, err
	}
	return found, nil
}

// checkCommits returns an error if a commit is damaged, or shows that its stream has been deleted.
func (m *mongoStore) checkCommits(found ...*commit) error {
	for _, c := range found {
		if c.Last == closedLast {
			return m.forgetStream(c.Stream)
		}
		if err := c.checkContent(); err != nil {
			return err
		}
	}
	return nil
}

// loadedCommits groups commits by log and partition, each list sorted by sequence number.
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

// findCommit returns the commit or retained copy that has an event's content, or nil.
func (l loadedCommits) findCommit(s *stream, partition int, sequence int64) *commit {
	for _, log := range []string{s.log, keptLog(s.log)} {
		if c := searchCommits(l[partitionName{log, partition}], sequence); c != nil && c.hasEvent(sequence) {
			return c
		}
	}
	return nil
}

// findEvent returns the zero Event if the event is missing or erased.
func (l loadedCommits) findEvent(s *stream, partition int, sequence int64) rheo.Event {
	if c := l.findCommit(s, partition, sequence); c != nil {
		return c.eventAt(sequence)
	}
	return rheo.Event{}
}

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

// loadCommits returns the commits that overlap the ranges, reading those that aren't cached with one command. If events
// are missing, another process may have trimmed them, so it refreshes the stream's bounds and tries the retained
// copies.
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

// readCommits reads and caches the ranges' commits, and returns them together with known.
func (m *mongoStore) readCommits(ctx context.Context, s *stream, ranges []eventRange, known []*commit) (loadedCommits, error) {
	erasedAt := s.erasedAt.Load()
	found, err := m.findCommits(ctx, s, ranges)
	if err != nil {
		return nil, err
	}
	s.cacheCommits(found, erasedAt)
	return newLoadedCommits(append(known, found...)), nil
}

// cacheCommits adds commits to the cache, unless an erasure has happened since they were read. The caller must have
// loaded erasedAt before the read.
func (s *stream) cacheCommits(found []*commit, erasedAt int64) {
	for _, c := range found {
		if s.erasedAt.Load() == erasedAt {
			s.commits.add(c)
		}
	}
}

// splitRanges returns the ranges' cached commits, and the parts of the ranges that still have to be read.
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

// intersectRanges returns the parts of the sorted ranges that lie between from and to.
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
