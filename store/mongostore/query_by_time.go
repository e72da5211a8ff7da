package mongostore

import (
	"context"
	"math"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
)

// The time ranges of commits can overlap, so a query ordered by time cannot simply take the first commits. Suppose that
// it wants the two oldest events:
//
//	commit A has the times 10, 50   the page is 10, 50
//	commit B has the times 20, 30   the page is 10, 20
//	commit C starts at 40           no remaining commit can change the page, so the query stops

func (q *query) byTime(ctx context.Context) error {
	// MongoDB can merge up to 200 sorted index ranges. Beyond that, it reads everything and sorts in memory.
	const most = 128
	for partitions := range slices.Chunk(q.Partitions, most) {
		if err := q.addByTime(ctx, partitions); err != nil {
			return err
		}
	}
	return nil
}

// addByTime reads the partitions' commits ordered by their oldest event, or by their newest for a descending query. It
// stops when the page is full and no remaining commit can change it.
func (q *query) addByTime(ctx context.Context, partitions []int) error {
	order := bson.D{{Key: "oldest", Value: 1}}
	if q.Request.Descending {
		order = bson.D{{Key: "newest", Value: -1}}
	}
	filter := append(q.filterSequences(partitions), q.filterContent()...)
	if q.Request.AfterSequence > 0 {
		filter = append(filter, q.filterAfterPreviousPage())
	}
	each := make(bson.A, len(filter)) // use $and, because several conditions can name the same field
	for i, condition := range filter {
		each[i] = bson.D{condition}
	}
	return q.eachCommit(ctx, bson.D{{Key: "$and", Value: each}}, order, func(ctx context.Context, c *commit) (done bool, err error) {
		if q.page.HasMore() && q.page.EndsBefore(q.lowerBoundOf(c)) {
			return true, nil
		}
		return q.addMatches(ctx, c)
	})
}

// filterAfterPreviousPage excludes the commits whose events all precede the end of the previous page.
func (q *query) filterAfterPreviousPage() bson.E {
	at := q.Request.AfterTime.UnixMicro()
	if q.Request.Descending {
		return bson.E{Key: "oldest", Value: bson.D{{Key: "$lte", Value: at}}}
	}
	return bson.E{Key: "newest", Value: bson.D{{Key: "$gte", Value: at}}}
}

// lowerBoundOf returns a placeholder that sorts before every event in c and in the commits that follow it.
func (q *query) lowerBoundOf(c *commit) *rheo.Event {
	if q.Request.Descending {
		return &rheo.Event{Timestamp: time.UnixMicro(c.Newest), Partition: math.MaxInt}
	}
	return &rheo.Event{Timestamp: time.UnixMicro(c.Oldest), Partition: -1}
}
