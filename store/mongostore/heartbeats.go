package mongostore

import (
	"context"
	"strconv"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// inNoGroup selects heartbeats, which are stored in the limits collection with a nil group ID.
var inNoGroup = bson.E{Key: "group", Value: bson.NilObjectID}

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (m *mongoStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	now, err := m.now(ctx)
	if err != nil {
		return err
	}
	r := storeparts.NewHeartbeatRecord(id, value, now)
	d := limitDocument{Key: "heartbeat/" + strconv.FormatInt(id, 36), ID: r.ID, Version: r.Version, Expires: r.Expires, Value: r.Value}
	hasExpired := bson.E{Key: "expires", Value: bson.D{{Key: "$lte", Value: now.UnixMicro()}}}
	_, err = m.collections.limits.BulkWrite(ctx, []mongo.WriteModel{
		mongo.NewReplaceOneModel().SetFilter(bson.D{{Key: "_id", Value: d.Key}}).SetReplacement(d).SetUpsert(true),
		mongo.NewDeleteManyModel().SetFilter(bson.D{inNoGroup, hasExpired}),
	})
	return m.writeError(ctx, err)
}

// Heartbeats implements [store.HeartbeatKeeper].
func (m *mongoStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	ctx, err := m.begin(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	latest := options.Find().SetSort(bson.D{{Key: "expires", Value: -1}}).SetLimit(store.MaxHeartbeats).SetBatchSize(store.MaxHeartbeats)
	found, err := m.findLimits(ctx, bson.D{inNoGroup}, latest)
	if err != nil {
		return nil, time.Time{}, err
	}
	now, err := m.now(ctx)
	return storeparts.HeartbeatsOf(recordsOf(found)), now, err
}
