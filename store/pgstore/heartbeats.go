package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Heartbeats are stored in the limits table, under a reserved group ID; see [storeparts.HeartbeatGroup].

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (p *pgStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	now, err := p.databaseTime(ctx)
	if err != nil {
		return err
	}
	r := storeparts.NewHeartbeatRecord(id, value, now)
	return p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("limits_begin"))
		batch.Queue(p.sql("heartbeat_save"), storeparts.HeartbeatGroup, r.ID, r.Version, r.Expires, r.Value)
		batch.Queue(p.sql("limits_remove"), storeparts.HeartbeatGroup, now.UnixMicro(), storeparts.ExpiredHeartbeats)
	})
}

// Heartbeats implements [store.HeartbeatKeeper].
func (p *pgStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	if err := p.begin(ctx); err != nil {
		return nil, time.Time{}, err
	}
	var records []store.LimitRecord
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("limits_begin"))
		batch.Queue(p.sql("limits_latest"), storeparts.HeartbeatGroup, store.MaxHeartbeats).Query(func(rows pgx.Rows) (err error) {
			records, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.LimitRecord])
			return err
		})
	})
	if err != nil {
		return nil, time.Time{}, err
	}
	now, err := p.databaseTime(ctx)
	return storeparts.HeartbeatsOf(records), now, err
}
