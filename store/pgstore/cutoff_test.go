package pgstore_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestCutOff(t *testing.T) {
	t.Parallel()
	config := cutoff.Config{Cutter: new(cutoff.Cutter), Clock: new(cutoff.Clock)}
	o := pgstore.Options{Clock: config.Clock, WithoutNotify: true}
	other := newDatabase(t, o)
	config.Other = other.store
	config.Caller = openDatabase(t, other.url, o, func(c *pgxpool.Config) {
		useNoPreparedStatements(c) // or a new connection would need more round trips than an old one
		c.ConnConfig.DialFunc = config.Cutter.Dial
	}).store
	config.CountRecords = func(ctx context.Context) (n int, err error) {
		err = other.pool.QueryRow(ctx, `SELECT count(*) FROM (SELECT FROM rheo_events UNION ALL SELECT FROM rheo_kept UNION ALL SELECT FROM rheo_ledgers
			UNION ALL SELECT FROM rheo_waiting UNION ALL SELECT FROM rheo_rejected UNION ALL SELECT FROM rheo_scheduled
			UNION ALL SELECT FROM rheo_limits UNION ALL SELECT FROM rheo_time_marks) records`).Scan(&n)
		return n, err
	}
	cutoff.Run(t, config)
}
