package mongostore

import (
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/store"
)

// This file turns a query's conditions into a filter that MongoDB can answer from an index. For example, type =
// "order.placed" selects the commits in which at least one event has that type.
//
// Group filters use this code too (groupStorage.Select), so a filter that misses a commit makes a group skip events
// permanently.

// filterContent returns a filter for the commits that may contain a match, using only the conditions that an index
// supports. The filter can select too much, so callers must check each event.
func (q *query) filterContent() bson.D {
	var filter bson.D
	if !q.Since.IsZero() {
		filter = append(filter, bson.E{Key: "newest", Value: bson.D{{Key: "$gte", Value: q.Since.UnixMicro()}}})
	}
	if !q.Before.IsZero() {
		filter = append(filter, bson.E{Key: "oldest", Value: bson.D{{Key: "$lt", Value: q.Before.UnixMicro()}}})
	}
	var conditions bson.A
	predicates := q.ListForDatabase()
	for i := range predicates {
		if condition := filterPredicate(&predicates[i], q.store.schema.hasPayloadIndex.Load()); condition != nil {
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
			// Also select commits without hashes, since they may predate the index.
			hashes := bson.A{nil}
			for _, hash := range wantedHashes(p) {
				hashes = append(hashes, hash)
			}
			return bson.D{{Key: "terms", Value: bson.D{{Key: "$in", Value: hashes}}}}
		}
	}
	return nil
}

// filterTexts selects commits in which field has one of the values. It ignores values that aren't strings, since they
// can never match. It returns nil if a value is the empty string, because empty types and keys aren't stored.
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

// filterTimes selects the commits whose time range overlaps the span of the values.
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
