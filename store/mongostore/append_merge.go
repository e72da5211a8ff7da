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
)

// An insert names the place of its commit, which the writer has read one round trip earlier. If twenty writers do that, nineteen find the place
// taken. So a writer that others have overtaken lets the server choose the place: one aggregation finds the end of the partition, and writes the
// commit behind it with $merge. For example, the writer has seen 100 events, and its commit gets the sequence 120.
//
// The aggregation writes nothing if a commit after the 100 has one of its IDs, or the key that must not have changed, or if Trim has
// removed such a commit. It returns nothing either, so the writer then reads what the log has, as after a lost reply.
//
// The server builds the _id, which must equal that of commitID.

// maxMergedBytes keeps the aggregation below the limit of a document.
const maxMergedBytes = 12 << 20

// crowd is the number of commits by which others must overtake a writer, until an insert has too little chance.
const crowd = 3

// countOvertakers returns how many commits of others have come between the last look of this process at one of the partitions and its write.
func (a *appendRun) countOvertakers(partitions []*partitionAppend) (most int64) {
	for _, p := range partitions {
		most = max(most, a.stream.overtakers[p.partition].Load())
	}
	return most
}

// noteOvertakers counts the commits of others that findEvents has found after a merge.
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

// canMerge reports whether the commits may get later places than those that the writer has seen. The aggregation needs a commit to start from.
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

// untilGapEnds returns how long the writers of a crowded partition must wait. They leave a gap at the beginning of each second, for writers that can
// only insert and would never find a free place: your transactions, very large appends, and processes of earlier
// versions. The gap has room for their longest backoff, and for some round trips.
func untilGapEnds(now time.Time, roundTrip time.Duration) time.Duration {
	gap := min(64*time.Millisecond+4*roundTrip, 500*time.Millisecond)
	return max(0, gap-time.Duration(now.Nanosecond()))
}

// awaitGap returns when the partitions are not crowded, or their gap is over.
func (a *appendRun) awaitGap(ctx context.Context, partitions []*partitionAppend) error {
	wait := untilGapEnds(time.Now(), a.roundTrip)
	if wait == 0 || a.countOvertakers(partitions) < crowd {
		return nil
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// mergeCommits adds a commit with the missing events to the end of each partition, unless a commit that the writer has not seen is in the way.
//
// It reads commits that no majority has yet. That is safe: its own write follows them in the oplog, so it is never confirmed without them.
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
	var commits []*commit // each as if it began its partition, and with only the beginning of its _id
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
	place := bson.M{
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
		{{Key: "$replaceWith", Value: operate("$mergeObjects", "$commit", place)}},
		{{Key: "$merge", Value: bson.M{"into": a.store.collections.log.Name(), "whenMatched": "fail"}}},
	}
}
