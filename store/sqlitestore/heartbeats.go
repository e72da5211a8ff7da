package sqlitestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Heartbeats are stored in the limits table, under an ID that no group has; see [storeparts.HeartbeatGroup].

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (s *sqliteStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if _, err := s.loadCatalog(ctx); err != nil {
		return err
	}
	return s.write(ctx, func(ctx context.Context, tx *transaction) error {
		now := s.now()
		if _, err := tx.write(ctx, "remove-limits", storeparts.HeartbeatGroup, now.UnixMicro(), storeparts.ExpiredHeartbeats); err != nil {
			return err
		}
		r := storeparts.NewHeartbeatRecord(id, value, now)
		_, err := tx.write(ctx, "save-heartbeat", storeparts.HeartbeatGroup, r.ID, r.Version, r.Expires, r.Value)
		return err
	})
}

// Heartbeats implements [store.HeartbeatKeeper].
func (s *sqliteStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	if _, err := s.loadCatalog(ctx); err != nil {
		return nil, time.Time{}, err
	}
	var records []store.LimitRecord
	var r store.LimitRecord
	add := func() error {
		records = append(records, r)
		return nil
	}
	columns := []any{&r.ID, &r.Version, &r.Expires, &r.Value}
	err := s.session.queryRows(ctx, "latest-limits", columns, add, storeparts.HeartbeatGroup, store.MaxHeartbeats)
	return storeparts.HeartbeatsOf(records), s.now(), err
}
