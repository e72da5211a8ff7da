package mysqlstore

import (
	"context"
	"time"
)

// Leases and retries use the database's clock, so that clock skew between processes doesn't matter. Most fetches return
// that time anyway, so the store queries it separately only if the last sample is too old.

// nowInSQL returns a statement argument for the current time, in Unix microseconds.
func (m *mysqlStore) nowInSQL() any {
	if now := m.clock.NowParameter(); now != nil {
		return *now
	}
	return m.newStatement("clock")
}

func (m *mysqlStore) databaseTime(ctx context.Context) (time.Time, error) {
	return m.clock.Now(ctx, m.askForTime)
}

func (m *mysqlStore) askForTime(ctx context.Context) error {
	sent := time.Now()
	micros, err := queryRows(ctx, m.pool, scanNumber, "now", m.nowInSQL())
	if err != nil {
		return err
	}
	m.clock.AddSample(sent, micros[0])
	return nil
}
