package mysqlstore

import (
	"context"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Pending implements [rheo.Store].
func (m *mysqlStore) Pending(ctx context.Context, r store.PendingRequest) (page []store.PendingEvent, err error) {
	g, err := m.readGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	now, err := m.databaseTime(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := queryRows(ctx, m.pool, scanLedger, "open-ledgers", g.id, r.AfterPartition)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		l, err := row.decode()
		if err != nil {
			return nil, err
		}
		page = storekit.PendingEvents(page, r, row.partition, l, now)
	}
	return page, nil
}
