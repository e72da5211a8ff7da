package mysqlstore

import (
	"context"
	"time"
)

// nowInSQL returns the argument of a statement that stands for the present time, in microseconds since 1970.
func (m *mysqlStore) nowInSQL() any {
	if now := m.clock.NowParameter(); now != nil {
		return *now
	}
	return m.newStatement("clock")
}

// databaseTime returns the time of the database. It asks the database only if the last answer is too old.
func (m *mysqlStore) databaseTime(ctx context.Context) (time.Time, error) {
	if now, ok := m.clock.CachedTime(); ok {
		return now, nil
	}
	return m.readTime(ctx, m.pool)
}

// readTime asks the database for its time.
func (m *mysqlStore) readTime(ctx context.Context, q *session) (time.Time, error) {
	micros, err := queryRows(ctx, q, scanNumber, "now", m.nowInSQL())
	if err != nil {
		return time.Time{}, err
	}
	return m.clock.AddSample(time.Now(), micros[0]), nil
}
