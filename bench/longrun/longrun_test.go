package longrun

import (
	"context"
	"flag"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/bench/internal/chart"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var (
	rate           = flag.Int("rate", 200, "orders per second")
	duration       = flag.Duration("duration", 45*time.Minute, "how long the run takes")
	interval       = flag.Duration("interval", time.Minute, "the time between two samples")
	keep           = flag.Duration("keep", time.Minute, "how long finished events and jobs are kept")
	snapshotAt     = flag.Duration("snapshot-at", 5*time.Minute, "when the snapshot opens")
	snapshotLength = flag.Duration("snapshot", 30*time.Minute, "how long the snapshot stays open; 0 means no snapshot")
	isProfiled     = flag.Bool("profile", false, "list the statements that read the most pages in each interval")
	results        = flag.String("results", "", "a folder for the samples and the chart")
)

// River fetches at most as many jobs as it has idle workers, and an open snapshot makes each fetch expensive. Many
// workers therefore let it keep up for longer. A cooldown below River's default lowers its latency on an idle server,
// but also its highest rate. A longer one adds latency, but makes fewer of the expensive fetches.
var (
	riverWorkers  = flag.Int("river-workers", 1000, "River's MaxWorkers for each process and queue")
	riverCooldown = flag.Duration("river-cooldown", river.FetchCooldownDefault, "River's FetchCooldown")
)

func TestMain(m *testing.M) {
	flag.Func("with", "Rheo's features, separated by commas: rate, perkey, concurrent, reminders, delays, append", parseFeatures)
	goleak.VerifyTestMain(testservers.Main(m))
}

func BenchmarkRheo(b *testing.B)  { runShop(b, "Rheo", startRheo) }
func BenchmarkRiver(b *testing.B) { runShop(b, "River", startRiver) }

func runShop(b *testing.B, name string, start func(*shop, *pgxpool.Pool) publisher) {
	b.Helper()
	if *rate <= 0 || *interval <= 0 || *duration < *interval {
		b.Fatal("-rate and -interval must be positive, and -duration must be at least one interval")
	}
	settings := []string{"shared_buffers=512MB", "autovacuum_naptime=1min"}
	if *isProfiled {
		settings = append(settings, "shared_preload_libraries=pg_stat_statements", "pg_stat_statements.track=all")
	}
	server := testservers.OwnPostgres(b, settings...)
	s := openShop(b, server.Database(b))
	for range processes {
		s.publishers = append(s.publishers, start(s, s.openPool(12)))
	}
	admin := s.openPool(2)
	m := newMeter(s, admin, server.PID())

	ctx, stop := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { s.serveRequests(ctx, *rate, s.placeOrder) })
	running.Go(func() { s.serveRequests(ctx, visitsPerSecond, s.recordVisit) })
	if *snapshotLength > 0 {
		running.Go(func() { s.report(ctx, holdSnapshot(ctx, admin)) })
	}

	run := chart.Run[sample]{Name: name}
	printHeader(name)
	began := time.Now()
	for at := *interval; at <= *duration && !b.Failed(); at += *interval {
		waitUntil(ctx, began.Add(at))
		next := m.takeSample()
		next.print(at)
		if *isProfiled {
			m.printStatements(next.Placed * interval.Seconds())
		}
		run.Samples = append(run.Samples, next)
	}
	if *results != "" && !b.Failed() {
		s.check(describeChart().Save(filepath.Join(*results, "longrun.svg"), run))
	}
}

// holdSnapshot keeps vacuum from removing dead rows, as pg_dump does.
func holdSnapshot(ctx context.Context, pool *pgxpool.Pool) error {
	waitUntil(ctx, time.Now().Add(*snapshotAt))
	return pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SELECT 1"); err != nil {
			return err
		}
		waitUntil(ctx, time.Now().Add(*snapshotLength))
		return nil
	})
}

func waitUntil(ctx context.Context, at time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(at)):
	}
}
