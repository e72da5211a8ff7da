package mysqlstore

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo"
)

// The dashboard and the metrics describe every group of every stream. The calls in this file take the same few round
// trips for five streams as for five thousand.

// GroupsOf implements [rheo.Surveyor].
func (m *mysqlStore) GroupsOf(ctx context.Context, streams ...string) ([]rheo.GroupInfo, error) {
	if _, err := m.Streams(ctx, streams...); err != nil { // moves transactions' events into the log
		return nil, err
	}
	return m.describeGroups(ctx, matchNames("s.name", streams), nil)
}

// CountScheduledOf implements [rheo.Surveyor].
func (m *mysqlStore) CountScheduledOf(ctx context.Context, streams ...string) (map[string]int64, error) {
	if err := m.beginCall(ctx); err != nil || len(streams) == 0 {
		return nil, err
	}
	type row struct {
		stream string
		count  int64
	}
	rows, err := queryRows(ctx, m.pool, func(rows *sql.Rows, r *row) error {
		return rows.Scan(&r.stream, &r.count)
	}, "count-scheduled-of", commaList(streams))
	counts := make(map[string]int64, len(rows))
	for _, r := range rows {
		counts[r.stream] = r.count
	}
	return counts, err
}
