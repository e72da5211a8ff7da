package mongostore

import (
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/store"
)

// This file turns the conditions of a query into a filter that MongoDB can answer from an index. For example, type =
// "order.placed" selects the commits in which at least one event has this type.
//
// The filters of groups use it, too (groupStorage.Select). If it selects too little, a group skips events for good.

// filterContent returns a filter for commits that may have events of the result. It uses those conditions of the query for which
// there is an index. A selected commit can have no such event, so each event is checked again.
func (q *query) filterContent() bson.D {
	var filter bson.D
	if !q.Since.IsZero() {
		filter = append(filter, bson.E{Key: "newest", Value: bson.D{{Key: "$gte", Value: q.Since.UnixMicro()}}})
	}
	if !q.Before.IsZero() {
		filter = append(filter, bson.E{Key: "oldest", Value: bson.D{{Key: "$lt", Value: q.Before.UnixMicro()}}})
	}
	var conditions bson.A
	for i := range q.Where {
		if condition := filterPredicate(&q.Where[i], q.store.schema.hasPayloadIndex.Load()); condition != nil {
			conditions = append(conditions, condition)
		}
	}
	if len(conditions) > 0 {
		filter = append(filter, bson.E{Key: "$and", Value: conditions})
	}
	return filter
}

// filterPredicate returns nil if no index helps with the predicate.
func filterPredicate(p *store.Predicate, hasPayloadIndex bool) bson.D {
	if p.Op != "=" && p.Op != "in" {
		return nil
	}
	switch p.Field {
	case "id":
		return filterTexts("ids", p.Values)
	case "type":
		return filterTexts("events.type", p.Values)
	case "key":
		return filterTexts("events.key", p.Values)
	case "timestamp":
		return filterTimes(p.Values)
	case "metadata", "payload":
		if hasPayloadIndex {
			// A commit without hashes is from a time when there was no index, or has no values.
			hashes := bson.A{nil}
			for _, hash := range wantedHashes(p) {
				hashes = append(hashes, hash)
			}
			return bson.D{{Key: "terms", Value: bson.D{{Key: "$in", Value: hashes}}}}
		}
	}
	return nil
}

// filterTexts selects commits by the values that are strings, since the field equals no others. An empty type or key is not
// stored, so MongoDB cannot search for it.
func filterTexts(field string, values []any) bson.D {
	texts := bson.A{}
	for _, v := range values {
		if text, ok := v.(string); ok {
			texts = append(texts, text)
		}
	}
	if slices.Contains(texts, any("")) {
		return nil
	}
	return bson.D{{Key: field, Value: bson.D{{Key: "$in", Value: texts}}}}
}

// filterTimes selects commits that cover the time between the first and the last of the values.
func filterTimes(values []any) bson.D {
	if len(values) == 0 {
		return nil
	}
	first := values[0].(time.Time)
	last := values[0].(time.Time)
	for _, v := range values {
		if t := v.(time.Time); t.Before(first) {
			first = t
		} else if t.After(last) {
			last = t
		}
	}
	return bson.D{
		{Key: "newest", Value: bson.D{{Key: "$gte", Value: first.UnixMicro()}}},
		{Key: "oldest", Value: bson.D{{Key: "$lte", Value: last.UnixMicro()}}},
	}
}
