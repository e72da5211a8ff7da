package pgstore_test

import (
	"context"
	_ "embed"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/cutoff"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// The names by which the server knows the two processes.
const (
	firstProcess  = "first"
	secondProcess = "second"
)

// A stop is a round trip.
func TestPairs(t *testing.T) {
	t.Parallel()
	inEachLayout(t, func(t *testing.T, layout pgstore.Layout) {
		t.Helper()
		cutter := new(cutoff.Cutter)
		config := newPairConfig(t, newDatabaseIn(t, layout), layout, cutter)
		config.Stopper = cutter
		cutoff.RunPairs(t, config)
	})
}

// A stop is a place in the server at which a call can wait for a lock.
func TestPairsAtLocks(t *testing.T) {
	t.Parallel()
	inEachLayout(t, func(t *testing.T, layout pgstore.Layout) {
		t.Helper()
		d := newDatabaseIn(t, layout)
		config := newPairConfig(t, d, layout, new(cutoff.Cutter))
		conn, err := d.pool.Acquire(t.Context())
		failOn(t, err)
		defer conn.Release()
		failOn(t, errorOf(conn.Exec(t.Context(), addStops)))
		config.Stopper = lockStopper{d, conn}
		cutoff.RunPairs(t, config)
	})
}

func newPairConfig(t *testing.T, d *database, layout pgstore.Layout, cutter *cutoff.Cutter) cutoff.PairConfig {
	t.Helper()
	clock := new(cutoff.Clock)
	open := func(name string) cutoff.Peer {
		own := openDatabase(t, d.url, pgstore.Options{Clock: clock, WithoutNotify: true}, func(c *pgxpool.Config) {
			c.ConnConfig.RuntimeParams["application_name"] = name
			if name == firstProcess {
				useNoPreparedStatements(c) // or a new connection would need more round trips than an old one
				c.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
				c.ConnConfig.DialFunc = cutter.Dial
			}
		})
		return newPeer(own, layout)
	}
	return cutoff.PairConfig{
		Clock: clock, First: open(firstProcess), Second: open(secondProcess),
		IsBlocked: func(ctx context.Context) (bool, error) { return d.isWaitingForLock(ctx, secondProcess) },
	}
}

func newPeer(d *database, layout pgstore.Layout) cutoff.Peer {
	return cutoff.Peer{
		Store: d.store,
		InTx: func(ctx context.Context, run func(rheo.Tx) error) error {
			return pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error { return run(pgstore.PgxTx(tx)) })
		},
		Switch: func(ctx context.Context, stream, group string) error {
			name := store.GroupName{Stream: stream, Group: group}
			if layout == pgstore.Rows {
				return errorOf(d.store.Switch(ctx, pgstore.Ledgers, name))
			}
			_, err := d.store.Switch(ctx, pgstore.Rows, name)
			// The switch of the last group also gives rows to the groups of later trials.
			return errors.Join(err, errorOf(d.pool.Exec(ctx, "INSERT INTO rheo_use_ledgers DEFAULT VALUES ON CONFLICT DO NOTHING")))
		},
	}
}

func (d *database) isWaitingForLock(ctx context.Context, process string) (isWaiting bool, err error) {
	err = d.pool.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_stat_activity
		WHERE datname = current_database() AND application_name = $1 AND wait_event_type = 'Lock')`, process).Scan(&isWaiting)
	return isWaiting, err
}

//go:embed testdata/add_stops.sql
var addStops string

// lockStopper is a [cutoff.Stopper] for the stops of addStops.
type lockStopper struct {
	database *database
	conn     *pgxpool.Conn // has the lock for which the first process waits
}

func (l lockStopper) StopAt(ctx context.Context, n int) error {
	return errorOf(l.conn.Exec(ctx, "SELECT pg_advisory_lock(0), setval('stops', $1)", -n))
}

func (l lockStopper) IsStopped(ctx context.Context) (bool, error) {
	return l.database.isWaitingForLock(ctx, firstProcess)
}

func (l lockStopper) Resume(ctx context.Context) error {
	return errorOf(l.conn.Exec(ctx, "SELECT pg_advisory_unlock(0), setval('stops', 0)"))
}
