package mongostore

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Some MongoDB-compatible services lack operators that the store needs only under load, such as $unionWith when many
// keys are waiting. A trial on such a service would work, but the first backlog would stall a group. To fail early, the
// store tries those operators at startup, with a filter that matches no documents.

// unsupportedCodes are the error codes for an unknown stage, operator or option.
var unsupportedCodes = []int{
	2, 9, 115, 168, 238, // BadValue, FailedToParse, CommandNotSupported, InvalidPipelineOperator, NotImplemented
	303, 304, 305, // Amazon DocumentDB
	15952, 31325, 40324, // unknown accumulator, expression or stage
}

// findMissingOperators reports a bad setting if the server lacks an operator. Other server errors, such as those for a
// read-only user, are ignored.
func (m *mongoStore) findMissingOperators(ctx context.Context) ([]storeparts.BadSetting, error) {
	log := m.collections.log.Clone(options.Collection().SetReadConcern(readconcern.Local()).SetWriteConcern(writeconcern.W1()))
	nothing := bson.D{{Key: "_id", Value: ""}, {Key: "stream", Value: ""}, {Key: "partition", Value: 0}}
	list := operate("$range", 0, 1)
	values := bson.M{
		"a": operate("$setIntersection", list, bson.M{"$map": bson.M{"input": list, "in": "$$this"}}),
		"b": operate("$arrayElemAt", list, operate("$indexOfArray", list, 0)),
		"c": operate("$concat", operate("$toString", "$_id"), ""),
	}
	cursor, err := log.Aggregate(ctx, mongo.Pipeline{
		{{Key: "$match", Value: nothing}},
		{{Key: "$unionWith", Value: bson.D{{Key: "coll", Value: log.Name()}, {Key: "pipeline", Value: selectFirst(nothing, 1, "_id")}}}},
		m.lookUpCommit(0, -1, commitEndFields),
		{{Key: "$set", Value: values}},
		{{Key: "$replaceWith", Value: operate("$mergeObjects", "$$ROOT")}},
		{{Key: "$merge", Value: bson.M{"into": log.Name(), "whenMatched": "fail"}}},
	})
	if err == nil {
		err = cursor.Close(ctx)
	}
	if err == nil {
		_, err = log.UpdateOne(ctx, nothing, mongo.Pipeline{{{Key: "$set", Value: values}}})
	}
	server, isServer := errors.AsType[mongo.ServerError](err)
	switch {
	case !isServer || mongo.IsNetworkError(err) || isEncryptionError(err):
		return nil, m.readError(ctx, err)
	case server.HasErrorCode(codeShardedLookup):
		return []storeparts.BadSetting{{Text: shardedLookupAdvice}}, nil
	case slices.ContainsFunc(unsupportedCodes, server.HasErrorCode):
		return []storeparts.BadSetting{{Text: "The server lacks a MongoDB feature that Rheo needs under load: " + err.Error() +
			"; use MongoDB itself or Atlas"}}, nil
	}
	return nil, nil
}
