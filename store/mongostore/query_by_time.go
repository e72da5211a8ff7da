package mongostore

import (
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
)

// byTime returns one event more than the limit, if there are so many.
func (q *query) byTime(ctx context.Context) (events []rheo.Event, err error) {
	const most = 128 // MongoDB merges up to 200 parts of an index. With more, it reads everything and sorts it
	for partitions := range slices.Chunk(q.Partitions, most) {
		if events, err = q.addByTime(ctx, events, partitions); err != nil {
			return nil, err
		}
	}
	return events, nil
}

// addByTime reads the commits of some partitions in the order of their oldest event, or of their newest if the query is descending. It stops
// when it has enough events and all further commits come after them.
func (q *query) addByTime(ctx context.Context, events []rheo.Event, partitions []int) ([]rheo.Event, error) {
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
	err := q.eachCommit(ctx, bson.D{{Key: "$and", Value: each}}, order, func(c *commit) (done bool) {
		if len(events) > q.Request.Limit {
			events = q.keepFirst(events)
			if q.isAfter(c, &events[len(events)-1]) {
				return true
			}
		}
		events = q.addMatches(events, c)
		return false
	})
	return q.keepFirst(events), err
}

// filterPageBefore selects commits that have events at the time of the last event of the page before, or after it.
func (q *query) filterPageBefore() bson.E {
	at := q.Request.AfterTime.UnixMicro()
	if q.Request.Descending {
		return bson.E{Key: "oldest", Value: bson.D{{Key: "$lte", Value: at}}}
	}
	return bson.E{Key: "newest", Value: bson.D{{Key: "$gte", Value: at}}}
}

// keepFirst sorts the events and cuts them to one more than the limit.
func (q *query) keepFirst(events []rheo.Event) []rheo.Event {
	slices.SortFunc(events, func(a, b rheo.Event) int { return q.CompareByTime(&a, &b) })
	return events[:min(len(events), q.Request.Limit+1)]
}

// isAfter reports whether all events of the commit come after e.
func (q *query) isAfter(c *commit, e *rheo.Event) bool {
	at := e.Timestamp.UnixMicro()
	if q.Request.Descending {
		return c.Newest < at
	}
	return c.Oldest > at
}
