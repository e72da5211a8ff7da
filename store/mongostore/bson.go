package mongostore

import (
	"context"
	"encoding/json"
	"math/rand/v2"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// This file has the helpers for filters, updates and reads that belong to no single collection.

// joinID returns an _id made of names and numbers. It is a JSON array, so different parts never give the same _id.
func joinID(parts ...any) string {
	text, err := json.Marshal(parts)
	if err != nil {
		panic(err) // names and numbers can always be encoded
	}
	return string(text)
}

// withID returns a filter for documents with one of these _ids.
func withID[T string | int64](ids []T) bson.D {
	if len(ids) == 1 {
		return bson.D{{Key: "_id", Value: ids[0]}}
	}
	return bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: ids}}}}
}

// anyOf returns a filter for documents that meet at least one of the filters.
func anyOf(filters bson.A) bson.D {
	if len(filters) == 1 {
		return filters[0].(bson.D)
	}
	return bson.D{{Key: "$or", Value: filters}}
}

// hasText returns the condition that a field has this text. If the text is empty, the field must be missing.
func hasText(field, text string) bson.E {
	if text == "" {
		return bson.E{Key: field, Value: nil}
	}
	return bson.E{Key: field, Value: text}
}

func atLeast(field string, n int64) bson.E {
	return bson.E{Key: field, Value: bson.D{{Key: "$gte", Value: n}}}
}

// selectFirst returns a pipeline for the first documents that meet a filter, ascending by the fields.
func selectFirst(filter bson.D, limit int, fields ...string) mongo.Pipeline {
	order := make(bson.D, len(fields))
	for i, field := range fields {
		order[i] = bson.E{Key: field, Value: 1}
	}
	return mongo.Pipeline{{{Key: "$match", Value: filter}}, {{Key: "$sort", Value: order}}, {{Key: "$limit", Value: limit}}}
}

// setFields returns an update that sets fields.
func setFields(fields ...bson.E) bson.D { return bson.D{{Key: "$set", Value: bson.D(fields)}} }

// operate returns an expression of an aggregation.
func operate(operator string, arguments ...any) bson.M { return bson.M{operator: bson.A(arguments)} }

// literal keeps an aggregation from reading a text of the user that begins with $ as the name of a field.
func literal[T any](value T) bson.M { return bson.M{"$literal": value} }

// newToken returns a random number, so that a writer recognizes what it has written.
func newToken() int64 {
	for {
		if token := rand.Int64(); token != 0 {
			return token
		}
	}
}

// largeBatch makes the server send all documents in its first reply, if they fit. By default that has 101.
const largeBatch = 1 << 20

// findAll returns all documents that meet a filter.
func findAll[T any](ctx context.Context, m *mongoStore, in *mongo.Collection, filter bson.D) (all []T, err error) {
	cursor, err := in.Find(ctx, filter, options.Find().SetBatchSize(largeBatch))
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	return all, m.readError(ctx, err)
}

// aggregateAll returns all results of a pipeline.
func aggregateAll[T any](ctx context.Context, m *mongoStore, in *mongo.Collection, pipeline mongo.Pipeline) (all []T, err error) {
	cursor, err := in.Aggregate(ctx, pipeline, options.Aggregate().SetBatchSize(largeBatch))
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	return all, m.readError(ctx, err)
}
