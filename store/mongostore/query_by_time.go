package mongostore

import (
	"context"
	"math"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
)

// The timestamps of commits can overlap, so a query in the order of time cannot simply take the first commits. Suppose
// it wants the 2 oldest events:
//
//	commit A has the times 10, 50   the page is 10, 50
//	commit B has the times 20, 30   the page is 10, 20
//	commit C begins at 40           neither it nor a later one can change the page, so the query stops

// byTime fills the page.
func (q *query) byTime(ctx context.Context) error {
	const most = 128 // MongoDB merges up to 200 parts of an index. With more, it reads everything and sorts it
	for partitions := range slices.Chunk(q.Partitions, most) {
		if err := q.addByTime(ctx, partitions); err != nil {
			return err
		}
	}
	return nil
}

// addByTime reads the commits of some partitions in the order of their oldest event, or of their newest if the query is descending. It stops
// when it has enough events and all further commits come after them.
func (q *query) addByTime(ctx context.Context, partitions []int) error {
	order := bson.D{{Key: "oldest", Value: 1}}
	if q.Request.Descending {
		order = bson.D{{Key: "newest", Value: -1}}
	}
	filter := append(q.filterSequences(partitions), q.filterContent()...)
	if q.Request.AfterSequence > 0 {
		filter = append(filter, q.filterPageBefore())
	}
	each := make(bson.A, len(filter)) // several conditions can be on the same field
	for i, condition := range filter {
		each[i] = bson.D{condition}
	}
	return q.eachCommit(ctx, bson.D{{Key: "$and", Value: each}}, order, func(c *commit) (done bool) {
		if q.page.HasMore() && q.page.EndsBefore(q.beginOf(c)) {
			return true
		}
		return q.addMatches(c)
	})
}

// filterPageBefore selects commits that have events at the time of the last event of the page before, or after it.
func (q *query) filterPageBefore() bson.E {
	at := q.Request.AfterTime.UnixMicro()
	if q.Request.Descending {
		return bson.E{Key: "oldest", Value: bson.D{{Key: "$lte", Value: at}}}
	}
	return bson.E{Key: "newest", Value: bson.D{{Key: "$gte", Value: at}}}
}

// beginOf returns a place in the result before which neither this commit nor a later one has an event.
func (q *query) beginOf(c *commit) *rheo.Event {
	if q.Request.Descending {
		return &rheo.Event{Timestamp: time.UnixMicro(c.Newest), Partition: math.MaxInt}
	}
	return &rheo.Event{Timestamp: time.UnixMicro(c.Oldest), Partition: -1}
}
