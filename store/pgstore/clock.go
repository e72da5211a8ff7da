package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// Leases and retries use the database's clock, so that clock skew between processes doesn't matter. The store estimates
// that time from samples, which askForTime and queueGroup collect.

// databaseTime estimates the database's time. It makes a round trip only if the last sample is too old.
func (p *pgStore) databaseTime(ctx context.Context) (time.Time, error) {
	return p.clock.Now(ctx, p.askForTime)
}

func (p *pgStore) askForTime(ctx context.Context) error {
	var sent time.Time
	var micros int64
	err := p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		sent = time.Now()
		batch.Queue(p.sql("now")).QueryRow(func(row pgx.Row) error { return row.Scan(&micros) })
	})
	if err != nil {
		return err
	}
	p.clock.AddSample(sent, micros)
	return nil
}
