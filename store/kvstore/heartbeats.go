package kvstore

import (
	"context"
	"strconv"
	"time"

	"github.com/rheo-go/rheo/store"
)

const heartbeatsPrefix = "heartbeats/"

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (k *kvStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	return k.runUpdate(ctx, func(t *transaction) error {
		for entry := range t.scanPrefix(heartbeatsPrefix) {
			var h store.Heartbeat
			if t.decodeJSON(entry, &h) && t.now.Sub(h.SavedAt) >= store.HeartbeatRetention {
				t.deleteKey(entry.Key)
			}
		}
		t.putJSON(heartbeatsPrefix+strconv.FormatInt(id, 10), store.Heartbeat{SavedAt: t.now, Value: value})
		return nil
	})
}

// Heartbeats implements [store.HeartbeatKeeper].
func (k *kvStore) Heartbeats(ctx context.Context) (records []store.Heartbeat, now time.Time, err error) {
	records, err = runTx(ctx, k.db.View, func(t *transaction) (found []store.Heartbeat, _ error) {
		now = t.now
		for entry := range t.scanPrefix(heartbeatsPrefix) {
			var h store.Heartbeat
			if t.decodeJSON(entry, &h) {
				found = append(found, h)
			}
		}
		return found, nil
	})
	return records, now, err
}
