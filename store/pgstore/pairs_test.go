package pgstore_test

import (
	"context"
	_ "embed"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// The names by which the server knows the two processes.
const (
	firstProcess  = "first"
	secondProcess = "second"
)

// A stop is a round trip.
func TestPairs(t *testing.T) {
	tier.Repetition(t) // TestPairsAtLocks tries the same pairs
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := newPairConfig(t, newDatabase(t, pgstore.Options{}), cutter)
	config.Stopper = cutter
	cutoff.RunPairs(t, config)
}

// A stop is a place in the server at which a call can wait for a lock.
func TestPairsAtLocks(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	config := newPairConfig(t, d, new(cutoff.Cutter))
	conn, err := d.pool.Acquire(t.Context())
	failOn(t, err)
	defer conn.Release()
	failOn(t, errorOf(conn.Exec(t.Context(), addStops)))
	config.Stopper = lockStopper{d, conn}
	config.HasManyStops = true
	cutoff.RunPairs(t, config)
}

// The pairs have two partitions, and a fetch of only one takes its locks in another way. At each of its stops, the
// filter gets another type, and an event of that type is appended.
func TestPairsInOnePartition(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	first := openDatabase(t, d.url, pgstore.Options{WithoutNotify: true}, func(c *pgxpool.Config) {
		c.ConnConfig.RuntimeParams["application_name"] = firstProcess
	})
	conn, err := d.pool.Acquire(ctx)
	failOn(t, err)
	defer conn.Release()
	failOn(t, errorOf(conn.Exec(ctx, addStops)))
	stopper := lockStopper{d, conn}
	var fetching sync.WaitGroup
	t.Cleanup(fetching.Wait)
	for stop, wasStopped := 1, true; wasStopped; stop++ {
		stream := d.createStream(t, "orders-"+strconv.Itoa(stop), 1)
		subscribeAndAppend := func(types ...string) {
			failOn(t, errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: rheo.Filter{Types: types}})))
			failOn(t, errorOf(stream.Append(ctx, rheo.Event{Type: types[0]})))
		}
		subscribeAndAppend("placed")
		failOn(t, stopper.StopAt(ctx, stop))
		var early []*rheo.Delivery
		var fetchErr error
		var hasEnded atomic.Bool
		fetching.Go(func() {
			early, fetchErr = first.fetch(ctx, stream.Name(), "g", 10, time.Hour)
			hasEnded.Store(true)
		})
		await.Until(t, "the fetch stops or ends", func() bool {
			wasStopped, err = stopper.IsStopped(ctx)
			failOn(t, err)
			return wasStopped || hasEnded.Load()
		})
		subscribeAndAppend("refunded", "placed")
		failOn(t, stopper.Resume(ctx))
		fetching.Wait()
		failOn(t, fetchErr)
		late, err := d.fetch(ctx, stream.Name(), "g", 10, time.Hour)
		failOn(t, err)
		if len(early)+len(late) != 2 {
			t.Errorf("stop %d: the fetches have %d and %d events, want 2 together", stop, len(early), len(late))
		}
	}
}

func newPairConfig(t *testing.T, d *database, cutter *cutoff.Cutter) cutoff.PairConfig {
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
		return newPeer(own)
	}
	return cutoff.PairConfig{
		Clock: clock, First: open(firstProcess), Second: open(secondProcess),
		IsBlocked: func(ctx context.Context) (bool, error) { return d.isWaitingForLock(ctx, secondProcess) },
	}
}

func newPeer(d *database) cutoff.Peer {
	return cutoff.Peer{
		Store: d.store,
		InTx: func(ctx context.Context, run func(rheo.Tx) error) error {
			return pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error { return run(pgstore.PgxTx(tx)) })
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
