package mongostore

import (
	"context"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo/internal/timing"
)

// An insert has to name its commit's position, which the writer read one round trip earlier. With twenty concurrent
// writers, nineteen find that position taken. A writer that has been overtaken therefore lets the server choose the
// position: a single aggregation finds the end of the partition and writes the commit there with $merge. For example, a
// writer that has seen events up to 100 may get sequence number 120.
//
// The aggregation writes nothing if a commit after 100 contains one of our IDs or the request's OnlyKey, or if Trim has
// removed a commit after 100. Since $merge returns no result, the writer then reads the log to learn what happened, as
// it does after a lost reply.
//
// The _id that the server builds must match what commitID returns.

// maxMergedBytes keeps the aggregation command below MongoDB's document size limit.
const maxMergedBytes = 12 << 20

// A partition counts as crowded once this many commits arrive between a writer's read and its write, since plain
// inserts then rarely succeed.
const crowdedOvertakers = 3

// countOvertakers returns how many commits other writers added between this process's last read of a partition and its
// write, taking the maximum over the partitions.
func (a *appendRun) countOvertakers(partitions []*partitionAppend) (most int64) {
	for _, p := range partitions {
		most = max(most, a.stream.overtakers[p.partition].Load())
	}
	return most
}

// noteOvertakers records how many commits other writers added, according to the read that follows a merge.
func (a *appendRun) noteOvertakers(partitions []*partitionAppend, found []foundCommit) {
	counts := make(map[int]int64)
	for i := range found {
		if p := a.findPartition(found[i].Partition); found[i].Last > p.last && found[i].Token != p.token {
			counts[p.partition]++
		}
	}
	for _, p := range partitions {
		a.stream.overtakers[p.partition].Store(counts[p.partition])
	}
}

// canMerge reports whether the server may choose the commits' positions. The request must not expect an exact position,
// the command must be small enough, and each partition needs an existing commit for the aggregation to start from.
func (a *appendRun) canMerge(partitions []*partitionAppend) bool {
	if a.avoidsMerge || len(a.request.Expected) > 0 && (a.request.OnlyKey == "" || len(a.partitions) > 1) {
		return false
	}
	const (
		bytesPerHash   = 18
		hashesPerEvent = 200
	)
	bytes := 0
	for _, p := range partitions {
		for _, e := range p.events {
			bytes += e.given.countBytes(e.id) + len(e.id)
			if a.store.schema.hasPayloadIndex.Load() {
				bytes += bytesPerHash * hashesPerEvent
			}
		}
	}
	return bytes <= maxMergedBytes && !slices.ContainsFunc(partitions, func(p *partitionAppend) bool { return !p.lastFound })
}

// untilGapEnds returns how long to wait before merging into a crowded partition. Merging writers pause at the start of
// each second so that they don't starve very large appends, which can only insert. The gap covers an inserter's longest
// backoff plus a few round trips.
func untilGapEnds(now time.Time, roundTrip time.Duration) time.Duration {
	gap := min(timing.ConflictBackoff.Max+4*roundTrip, 500*time.Millisecond)
	return max(0, gap-time.Duration(now.Nanosecond()))
}

func (a *appendRun) awaitGap(ctx context.Context, partitions []*partitionAppend) error {
	wait := untilGapEnds(time.Now(), a.roundTrip)
	if wait == 0 || a.countOvertakers(partitions) < crowdedOvertakers {
		return nil
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// mergeCommits adds a commit with the missing events to the end of each partition, unless it conflicts with a commit
// that the writer has not seen.
//
// Reading commits that have not reached a majority yet is safe here, because our write follows them in the oplog and
// cannot be confirmed without them.
func (a *appendRun) mergeCommits(ctx context.Context, partitions []*partitionAppend) error {
	log := a.store.collections.log.Clone(options.Collection().SetReadConcern(readconcern.Local()))
	cursor, err := log.Aggregate(ctx, a.newMerge(partitions))
	if err != nil {
		return err
	}
	return cursor.Close(ctx)
}

func (a *appendRun) newMerge(partitions []*partitionAppend) mongo.Pipeline {
	var filters bson.A
	var numbers []int
	var lasts []int64
	// These commits are numbered from 1 and their _id lacks the sequence number. The pipeline fills in both.
	var commits []*commit
	var ids []string
	for _, p := range partitions {
		filters = append(filters, a.selectFrom(p))
		c := a.newCommit(p, 1)
		c.ID = strings.TrimSuffix(c.ID, "1]")
		numbers = append(numbers, p.partition)
		lasts = append(lasts, p.last)
		commits = append(commits, c)
		ids = append(ids, c.IDs...)
	}
	born := a.stream.createdAt.UnixMicro()
	seenLast := operate("$arrayElemAt", lasts, operate("$indexOfArray", numbers, "$partition"))
	obstacles := bson.A{
		operate("$gt", operate("$ifNull", "$trimmed", 0), seenLast),
		operate("$ne", operate("$ifNull", "$born", born), born),
		operate("$eq", "$last", int64(closedLast)),
		operate("$ne", operate("$setIntersection", operate("$ifNull", "$ids", bson.A{}), literal(ids)), bson.A{}),
	}
	if len(a.request.Expected) > 0 {
		hasKey := operate("$in", literal(a.request.OnlyKey), operate("$ifNull", "$events.key", bson.A{}))
		obstacles = append(obstacles, operate("$and", operate("$gt", "$last", partitions[0].last), hasKey))
	}
	first := operate("$add", "$last", 1)
	position := bson.M{
		"_id":   operate("$concat", "$commit._id", operate("$toString", first), "]"),
		"first": first,
		"last":  operate("$add", "$last", "$commit.last"),
	}
	return mongo.Pipeline{
		{{Key: "$match", Value: anyOf(filters)}},
		{{Key: "$group", Value: bson.M{
			"_id": "$partition", "last": bson.M{"$max": "$last"}, "blocked": bson.M{"$max": operate("$or", obstacles...)},
			"hasSeenLast": bson.M{"$max": operate("$lte", "$first", seenLast)},
		}}},
		{{Key: "$match", Value: bson.M{"blocked": false, "hasSeenLast": true}}},
		{{Key: "$set", Value: bson.M{"commit": operate("$arrayElemAt", literal(commits), operate("$indexOfArray", numbers, "$_id"))}}},
		{{Key: "$replaceWith", Value: operate("$mergeObjects", "$commit", position)}},
		{{Key: "$merge", Value: bson.M{"into": a.store.collections.log.Name(), "whenMatched": "fail"}}},
	}
}
