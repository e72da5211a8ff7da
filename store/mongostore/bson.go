package mongostore

import (
	"context"
	"encoding/json"
	"math/rand/v2"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// joinID builds an _id from names and numbers. Encoding them as a JSON array keeps different parts from colliding.
func joinID(parts ...any) string {
	text, err := json.Marshal(parts)
	if err != nil {
		panic(err) // strings and numbers always encode
	}
	return string(text)
}

func withID[T string | int64](ids []T) bson.D {
	if len(ids) == 1 {
		return bson.D{{Key: "_id", Value: ids[0]}}
	}
	return bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: ids}}}}
}

func anyOf(filters bson.A) bson.D {
	if len(filters) == 1 {
		return filters[0].(bson.D)
	}
	return bson.D{{Key: "$or", Value: filters}}
}

// hasText returns the condition that field equals text. An empty text matches a missing field.
func hasText(field, text string) bson.E {
	if text == "" {
		return bson.E{Key: field, Value: nil}
	}
	return bson.E{Key: field, Value: text}
}

func atLeast(field string, n int64) bson.E {
	return bson.E{Key: field, Value: bson.D{{Key: "$gte", Value: n}}}
}

// selectFirst returns a pipeline for the first limit documents that match filter, sorted by fields in ascending order.
func selectFirst(filter bson.D, limit int, fields ...string) mongo.Pipeline {
	order := make(bson.D, len(fields))
	for i, field := range fields {
		order[i] = bson.E{Key: field, Value: 1}
	}
	return mongo.Pipeline{{{Key: "$match", Value: filter}}, {{Key: "$sort", Value: order}}, {{Key: "$limit", Value: limit}}}
}

func setFields(fields ...bson.E) bson.D { return bson.D{{Key: "$set", Value: bson.D(fields)}} }

// operate builds the aggregation expression {operator: [arguments]}.
func operate(operator string, arguments ...any) bson.M { return bson.M{operator: bson.A(arguments)} }

// literal stops an aggregation from treating a user's string that starts with $ as a field path.
func literal[T any](value T) bson.M { return bson.M{"$literal": value} }

// newToken returns a random non-zero number, by which a writer can recognize its own write.
func newToken() int64 {
	for {
		if token := rand.Int64(); token != 0 {
			return token
		}
	}
}

// largeBatch makes the server send as many documents as fit in its first reply, instead of the default 101.
const largeBatch = 1 << 20

func findAll[T any](ctx context.Context, m *mongoStore, in *mongo.Collection, filter bson.D) (all []T, err error) {
	cursor, err := in.Find(ctx, filter, options.Find().SetBatchSize(largeBatch))
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	return all, m.readError(ctx, err)
}

func aggregateAll[T any](ctx context.Context, m *mongoStore, in *mongo.Collection, pipeline mongo.Pipeline) (all []T, err error) {
	cursor, err := in.Aggregate(ctx, pipeline, options.Aggregate().SetBatchSize(largeBatch))
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	return all, m.readError(ctx, err)
}
