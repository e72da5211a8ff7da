package mysqlstore

import (
	"context"
	"time"
)

// Leases and retries use the clock of the database, so that the clocks of the processes do not matter. Most fetches
// return that time anyway. This file asks for it if none has done so lately.

// nowInSQL returns the argument of a statement that stands for the present time, in microseconds since 1970.
func (m *mysqlStore) nowInSQL() any {
	if now := m.clock.NowParameter(); now != nil {
		return *now
	}
	return m.newStatement("clock")
}

// databaseTime returns the time of the database. It asks the database only if the last answer is too old.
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
