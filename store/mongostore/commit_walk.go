package mongostore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/store"
)

// This file reads commits for a fetch (delivery_events.go). Commits are cached, because a series of small fetches can
// need the same large commit many times.
//
// A cached commit may predate a restore or an erasure, so it must never be used without asking the server. walkCommits
// sends the revisions that it has cached, and the server omits the events of the commits that are unchanged.

// allCommits tells walkCommits to read the cursor to its end.
const allCommits = 0

// fewRevisions is how many cached revisions a query may list even if its first batch is small, since more batches can
// follow.
const fewRevisions = 100

// withoutContent is a projection that leaves only the IDs, keys and timestamps of a commit's events.
var withoutContent = bson.D{
	{Key: "terms", Value: 0}, {Key: "events.type", Value: 0}, {Key: "events.metadata", Value: 0}, {Key: "events.payload", Value: 0},
}

// commitSource says how to read commits.
type commitSource struct {
	collection *mongo.Collection // the log, with the desired read concern
	content    bson.D            // an additional filter
	batchSize  int64             // the maximum number of commits in the first reply
	keysOnly   bool              // read the commits withoutContent, and don't cache them
}

// newCommitSource returns a source that reads whole commits from the log, without a filter.
func (g *groupStorage) newCommitSource() commitSource {
	return commitSource{collection: g.collections.log, batchSize: 10 * store.MaxBatch}
}

// walkCommits calls visit, in order, for each commit that overlaps the ranges, until visit returns false. Unless most
// is allCommits, it moves staged events, and reads a single reply of at most that many commits.
func (g *groupStorage) walkCommits(ctx context.Context, from commitSource, log string, ranges []eventRange, most int64, visit func(*commit) bool) error {
	s := g.group.stream
	erasedAt := s.erasedAt.Load() // load before reading, so that a concurrent erasure prevents caching
	if most == allCommits {
		ranges = s.closeCachedGaps(log, ranges)
	}
	cached, widened := s.findCachedCommits(log, ranges, max(int(from.batchSize)+1, fewRevisions))
	count := int64(0)
	for _, r := range ranges {
		count = add(count, add(r.to-r.from, 1))
	}
	var filters bson.A
	for _, r := range joinRanges(widened) {
		filters = append(filters, r.selectCommits(log))
	}
	filter := append(anyOf(filters), from.content...)
	order := bson.D{{Key: "partition", Value: 1}, {Key: "last", Value: 1}}
	projection := projectUnless(slices.Collect(maps.Keys(cached)))
	if from.keysOnly {
		projection = withoutContent
	}
	cursor := new(peekedCursor)
	var err error
	if most == allCommits {
		o := options.Find().SetSort(order).SetProjection(projection).SetBatchSize(int32(min(count, from.batchSize)) + 1)
		cursor.Cursor, err = from.collection.Find(ctx, filter, o)
		err = g.readError(ctx, err)
	} else {
		cursor, err = g.startRead(ctx, g.newSortedLogRead(filter, order, min(count, most), projection, s))
	}
	if err != nil {
		return err
	}
	defer cursor.close(ctx)
	for cursor.Next(ctx) {
		c := new(commit)
		if err := cursor.Decode(c); err != nil {
			return g.readError(ctx, err)
		}
		if c.Last == closedLast { // the stream has been deleted
			return g.forgetStream(c.Stream)
		}
		if same := cached[c.revision()]; same != nil && same.ID == c.ID {
			c = same
		} else {
			if err := c.checkContent(); err != nil {
				return err
			}
			if !from.keysOnly {
				s.cacheCommits([]*commit{c}, erasedAt)
			}
		}
		if !visit(c) || most != allCommits && cursor.RemainingBatchLength() == 0 {
			return nil
		}
		// The caller still wants more after a whole batch, so matches are sparse. Use larger batches.
		if cursor.RemainingBatchLength() == 0 {
			from.batchSize = min(8*from.batchSize, 10*store.MaxBatch)
			cursor.SetBatchSize(int32(from.batchSize))
		}
	}
	return g.readError(ctx, cursor.Err())
}

// closeCachedGaps joins sorted ranges that are separated by only a few cached commits. Revalidating those commits costs
// the server less than planning another filter.
func (s *stream) closeCachedGaps(log string, ranges []eventRange) (joined []eventRange) {
	for _, r := range ranges {
		last := len(joined) - 1
		if last >= 0 && joined[last].partition == r.partition && s.isInFewCachedCommits(log, eventRange{r.partition, joined[last].to + 1, r.from - 1}) {
			joined[last].to = r.to
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

func (s *stream) isInFewCachedCommits(log string, r eventRange) bool {
	const few = 16
	for commits := 0; r.from <= r.to; commits++ {
		c := s.commits.findCommit(log, r.partition, r.from)
		if c == nil || commits == few {
			return false
		}
		r.from = c.Last + 1
	}
	return true
}

// findCachedCommits returns up to most cached commits that overlap the ranges, keyed by revision. It also widens the
// ranges to the bounds of those commits, so that ranges within one commit can be joined. Fewer ranges are cheaper,
// because MongoDB plans each filter separately.
func (s *stream) findCachedCommits(log string, ranges []eventRange, most int) (cached map[int64]*commit, widened []eventRange) {
	cached = make(map[int64]*commit)
	widened = slices.Clone(ranges)
	for i, r := range ranges {
		for c := s.commits.findCommit(log, r.partition, r.from); c != nil && c.First <= r.to; c = s.commits.findCommit(log, r.partition, c.Last+1) {
			if len(cached) == most {
				break
			}
			if c.revision() != 0 {
				cached[c.revision()] = c
			}
			widened[i].from = min(widened[i].from, c.First)
			widened[i].to = max(widened[i].to, c.Last)
		}
	}
	return cached, widened
}

// revision returns a number that changes whenever the commit's content changes, or 0 if the commit has no token and was
// never edited.
func (c *commit) revision() int64 { return cmp.Or(c.Edit, c.Token) }

// projectUnless returns a projection that includes a commit's events unless the commit has one of these revisions.
func projectUnless(revisions []int64) bson.D {
	if len(revisions) == 0 {
		return withoutHashes
	}
	isKnown := bson.D{{Key: "$in", Value: bson.A{bson.D{{Key: "$ifNull", Value: bson.A{"$edit", "$token"}}}, revisions}}}
	var projection bson.D
	for _, field := range []string{"stream", "partition", "first", "last", "token", "oldest", "newest", "born", "trimmed", "edit"} {
		projection = append(projection, bson.E{Key: field, Value: 1})
	}
	for _, field := range []string{"ids", "events"} {
		projection = append(projection, bson.E{Key: field, Value: bson.D{{Key: "$cond", Value: bson.A{isKnown, "$$REMOVE", "$" + field}}}})
	}
	return projection
}
