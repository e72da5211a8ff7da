package filestore

import (
	"context"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Heartbeats share the bucket and format of the rate limit records (limits.go), under a group number that no real group
// has; see [storeparts.HeartbeatGroup].

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (f *fileStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	return d.committer.commit(ctx, 0, func(b *batch) error {
		b.changed = true
		if err := putHeartbeat(b.tx, id, value, d.currentTime()); err != nil {
			return b.failAll(err)
		}
		return nil
	})
}

func putHeartbeat(tx *bbolt.Tx, id int64, value string, now time.Time) error {
	bucket, err := tx.CreateBucketIfNotExists(limitsBucket)
	if err != nil {
		return err
	}
	heartbeats := groupLimits{bucket, storeparts.HeartbeatGroup}
	old, err := heartbeats.findAll(append(heartbeats.listExpired(now.UnixMicro(), storeparts.ExpiredHeartbeats), id))
	if err != nil {
		return err
	}
	for i := range old {
		if err := heartbeats.remove(&old[i]); err != nil {
			return err
		}
	}
	record := storeparts.NewHeartbeatRecord(id, value, now)
	return heartbeats.put(&record)
}

// Heartbeats implements [store.HeartbeatKeeper].
func (f *fileStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	defer f.endCall()
	var records []store.LimitRecord
	err = d.db.view(func(tx *bbolt.Tx) (err error) {
		heartbeats := groupLimits{tx.Bucket(limitsBucket), storeparts.HeartbeatGroup}
		records, err = heartbeats.findAll(heartbeats.listLatest(store.MaxHeartbeats))
		return err
	})
	if err != nil {
		return nil, time.Time{}, d.db.damageError(err, "the heartbeats")
	}
	return storeparts.HeartbeatsOf(records), d.currentTime(), nil
}
