package mysqlstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Heartbeats are stored in the limits table, under an ID that no group has; see [storeparts.HeartbeatGroup].

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (m *mysqlStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	now, err := m.databaseTime(ctx)
	if err != nil {
		return err
	}
	if _, err := m.removeLimits(ctx, storeparts.HeartbeatGroup, now, storeparts.ExpiredHeartbeats); err != nil {
		return err
	}
	r := storeparts.NewHeartbeatRecord(id, value, now)
	_, err = m.pool.exec(ctx, "save-heartbeat", newRow(storeparts.HeartbeatGroup, r.ID, r.Version, r.Expires, r.Value))
	return err
}

// Heartbeats implements [store.HeartbeatKeeper].
func (m *mysqlStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, time.Time{}, err
	}
	records, err := queryRows(ctx, m.pool, scanLimit, "latest-limits", storeparts.HeartbeatGroup, store.MaxHeartbeats)
	if err != nil {
		return nil, time.Time{}, err
	}
	now, err := m.databaseTime(ctx)
	return storeparts.HeartbeatsOf(records), now, err
}
