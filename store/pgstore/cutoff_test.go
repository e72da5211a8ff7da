package pgstore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/tier"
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
			UNION ALL SELECT FROM rheo_queued UNION ALL SELECT FROM rheo_rejected UNION ALL SELECT FROM rheo_scheduled
			UNION ALL SELECT FROM rheo_limits UNION ALL SELECT FROM rheo_time_marks) records`).Scan(&n)
		return n, err
	}
	cutoff.Run(t, config)
}

func TestErrorsTellTheTruth(t *testing.T) {
	t.Parallel()
	url := newDatabase(t, pgstore.Options{}).url
	cutoff.RunFaults(t, cutoff.FaultConfig{
		Faults: []cutoff.Fault{cutoff.DownBeforeReply, cutoff.DownAtRequest},
		Open: func(t *testing.T, cutter *cutoff.Cutter, clock *cutoff.Clock) rheo.Store {
			t.Helper()
			return openDatabase(t, url, pgstore.Options{Clock: clock, WithoutNotify: true}, func(c *pgxpool.Config) {
				useNoPreparedStatements(c)
				c.ConnConfig.DialFunc = cutter.Dial
			}).store
		},
	})
}

func TestEnsureSchemaTellsTheTruth(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	d, proxy := newDatabaseBehindProxy(t, pgx.QueryExecModeExec, nil)
	direct := newPool(t, d.directURL, nil)
	const countTables = "SELECT count(*) FROM pg_class WHERE relkind = 'r'"
	for cut, isReached := int64(0), true; isReached; cut += int64(cutoff.Stride(int(cut))) {
		await.Until(t, "the pool has reconnected", func() bool { return d.pool.Ping(t.Context()) == nil })
		before := queryValue[int](t, direct, countTables)
		trips := proxy.Trips()
		proxy.CutAt(1+cut/2, cut%2 == 1)
		err := newStore(t, d.pool, pgstore.Options{Prefix: newPrefix(), WithoutNotify: true}).EnsureSchema(t.Context())
		isReached = proxy.Trips()-trips > cut/2
		proxy.Refuse(false)
		hasChanged := queryValue[int](t, direct, countTables) != before
		if hasChanged != (err == nil) && !errors.Is(err, rheo.ErrAmbiguous) || err != nil && !isReached {
			t.Errorf("cut %d: created tables: %t, returned %v", cut, hasChanged, err)
		}
	}
}
