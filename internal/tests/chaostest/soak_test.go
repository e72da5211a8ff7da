package chaostest_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	mongooptions "go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// The defaults only show that a soak works. Make soak runs longer ones.
var (
	minuteFlag = flag.Duration("minute", 100*time.Millisecond, "how long a line of the table of a soak takes; 1m for a real one")
	rateFlag   = flag.Int("rate", 500, "events per second of a soak")
)

const (
	soakMinutes  = 15
	soakLimitAt  = 3 // minutes until the stream has as many events as it may keep
	appendedOnce = 10
)

// The events of three customers in a thousand are never finished.
const (
	pausedCustomer    = "customer-1"
	retriedCustomer   = "customer-2"
	throttledCustomer = "customer-3"
)

// TestSoak appends at a constant rate to a stream with a limit, while a consumer handles the events and removes old ones. It prints what each
// minute was like: the log must not grow any more once it has reached its limit, and appends must not become slower. From the first events on, one
// key is paused, one fails forever, and one is throttled.
func TestSoak(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	for kind := range strings.SplitSeq(*storeFlag, ",") {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			place := newPlace(t, kind)
			s, closeAll, err := openStore(t.Context(), kind, place)
			if err != nil {
				t.Fatal(err)
			}
			if err := ensureSchema(t.Context(), s); err != nil {
				t.Fatal(err)
			}
			if kind == mongoStore {
				noError(t, scaleMongo(t.Context(), place))
			}
			k := &soak{T: t, kind: kind, place: place, client: rheo.New(s, &rheo.Options{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))})}
			k.run()
			if err := closeAll(); err != nil {
				t.Error(err)
			}
		})
	}
}

type soak struct {
	*testing.T
	kind, place string
	client      *rheo.Client
	stream      *rheo.Stream
	appended    int
}

// soakMinute is a line of the table.
type soakMinute struct {
	events, kept, size, heap int64
	p99                      time.Duration // of an append
}

func (k *soak) run() {
	limit := int64(float64(*rateFlag) * minuteFlag.Seconds() * soakLimitAt)
	var err error
	if k.stream, err = k.client.EnsureStream(k.Context(), "soak", &rheo.StreamConfig{Partitions: 4, MaxEvents: max(limit, appendedOnce)}); err != nil {
		k.Fatal(err)
	}
	group, err := k.stream.EnsureGroup(k.Context(), "soak", &rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxAttempts: -1, MaxRetryDelay: 5 * time.Second})
	if err == nil {
		err = group.PauseKey(k.Context(), pausedCustomer, "has not paid", time.Time{})
	}
	if err != nil {
		k.Fatal(err)
	}
	ctx, stop := context.WithCancel(k.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- rheo.NewConsumer(group, handleInSoak, &rheo.ConsumerOptions{Concurrency: 8}).Run(ctx)
	}()
	minutes := make([]soakMinute, soakMinutes)
	k.Logf("%-9s %6s %10s %6s %9s %9s %10s", k.kind, "minute", "events", "kept", "size MB", "heap MB", "append p99")
	for i := range minutes {
		m := &minutes[i]
		m.p99 = k.appendForMinute()
		k.measure(m)
		k.Logf("%-9s %6d %10d %6d %9.1f %9.1f %10v", k.kind, i+1, m.events, m.kept, toMB(m.size), toMB(m.heap), m.p99.Round(10*time.Microsecond))
	}
	k.checkEnd(group, limit)
	stop()
	if err := <-ended; err != nil {
		k.Error(err)
	}
	k.report(minutes)
	k.checkGrowth(minutes[len(minutes)/2:], limit)
}

func handleInSoak(_ context.Context, d *rheo.Delivery) error {
	switch d.Key {
	case retriedCustomer:
		return errors.New("the address is wrong")
	case throttledCustomer:
		return rheo.Throttle(time.Minute)
	}
	return nil
}

// checkEnd waits until the group has finished what it can. Then a trim must bring the stream to its limit, and lose no event that waits.
func (k *soak) checkEnd(group *rheo.Group, limit int64) {
	waiting := int64(3*(k.appended/1000) + min(3, k.appended%1000))
	for deadline := time.Now().Add(2 * time.Minute); ; <-time.After(50 * time.Millisecond) {
		info, err := group.Info(k.Context())
		noError(k.T, err)
		if info.Unfinished == waiting {
			break
		}
		if time.Now().After(deadline) {
			k.Errorf("%d events are unfinished, want %d", info.Unfinished, waiting)
			return
		}
	}
	_, err := k.stream.Trim(k.Context())
	noError(k.T, err)
	info, err := k.stream.Info(k.Context())
	noError(k.T, err)
	const slack = 4 * 30 // in each partition, a trim stops before waiting events that too few old ones follow
	if info.Events > limit+slack || info.Kept == 0 || info.Kept > waiting {
		k.Errorf("in the end, the stream has %d events and %d copies; its limit is %d, and %d wait", info.Events, info.Kept, limit, waiting)
	}
}

// checkGrowth judges the second half of a soak that is long enough for the trimmer's turns, and for a database to reuse its space.
func (k *soak) checkGrowth(minutes []soakMinute, limit int64) {
	const (
		turnSeconds    = 30
		shortestMinute = 20 * time.Second // before the second half begins, a database has had two minutes to vacuum
	)
	for _, m := range minutes {
		if m.events+m.kept > limit+limit/10+int64(*rateFlag)*turnSeconds {
			k.Errorf("the stream had %d events and %d copies, and its limit is %d", m.events, m.kept, limit)
		}
	}
	first, last := minutes[0].size, minutes[len(minutes)-1].size
	if *minuteFlag >= shortestMinute && last > first*3/2 { // without retention, it would nearly double
		k.Errorf("in the second half, the store has grown from %.1f to %.1f MB", toMB(first), toMB(last))
	}
}

func toMB(bytes int64) float64 { return float64(bytes) / 1e6 }

// report compares the second half of the minutes with each other, and minutes with trimming with those before the limit was reached.
func (k *soak) report(minutes []soakMinute) {
	half := minutes[len(minutes)/2:]
	p99 := func(m soakMinute) time.Duration { return m.p99 }
	before, after := median(minutes[1:soakLimitAt], p99), median(minutes[soakLimitAt+1:], p99)
	k.Logf("%s: in the second half, the size was within ±%.1f %% and the heap within ±%.1f %%; append p99 with trimming ÷ without: %.2f",
		k.kind, spread(half, func(m soakMinute) int64 { return m.size }), spread(half, func(m soakMinute) int64 { return m.heap }),
		float64(after)/float64(before))
}

func median[V cmp.Ordered](minutes []soakMinute, value func(soakMinute) V) V {
	values := make([]V, len(minutes))
	for i := range minutes {
		values[i] = value(minutes[i])
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// spread returns how far the values lie from the middle between the smallest and the largest, in percent.
func spread(minutes []soakMinute, value func(soakMinute) int64) float64 {
	low, high := value(minutes[0]), value(minutes[0])
	for _, m := range minutes {
		low, high = min(low, value(m)), max(high, value(m))
	}
	return 100 * float64(high-low) / float64(max(1, high+low))
}

func (k *soak) appendForMinute() (p99 time.Duration) {
	k.Helper()
	every := time.NewTicker(time.Duration(float64(time.Second) * appendedOnce / float64(*rateFlag)))
	defer every.Stop()
	var took []time.Duration
	for range max(1, int(minuteFlag.Seconds()*float64(*rateFlag))/appendedOnce) {
		<-every.C
		events := make([]rheo.Event, appendedOnce)
		for i := range events {
			k.appended++
			events[i] = rheo.Event{Key: fmt.Sprint("customer-", k.appended%1000), Type: "order.placed", Payload: rheo.JSON(map[string]any{
				"order": k.appended, "total": k.appended % 997, "text": strings.Repeat("a few words about the order ", 8),
			})}
		}
		start := time.Now()
		if _, err := k.stream.Append(k.Context(), events...); err != nil {
			k.Fatal(err)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}

// measure notes the number of events in the stream, the space that the store takes, and the memory of this process after a collection.
func (k *soak) measure(m *soakMinute) {
	k.Helper()
	info, err := k.stream.Info(k.Context())
	if err == nil {
		m.size, err = measureStore(k.Context(), k.kind, k.place)
	}
	if err != nil {
		k.Fatal(err)
	}
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	m.events = info.Events
	m.kept = info.Kept
	m.heap = int64(memory.HeapAlloc)
}

func measureStore(ctx context.Context, kind, place string) (size int64, err error) {
	switch kind {
	case mongoStore:
		return measureMongo(ctx, place)
	case postgresStore:
		conn, err := pgx.Connect(ctx, place)
		if err != nil {
			return 0, err
		}
		defer conn.Close(ctx)
		err = conn.QueryRow(ctx, "SELECT pg_database_size(current_database())").Scan(&size)
		return size, err
	case mysqlStore:
		db, err := sql.Open("mysql", place)
		if err != nil {
			return 0, err
		}
		defer db.Close()
		if err := db.QueryRowContext(ctx, "SELECT CONCAT(@@datadir, DATABASE())").Scan(&place); err != nil { // has a file for each table
			return 0, err
		}
	case redisStore:
		options, err := redis.ParseURL(place)
		if err != nil {
			return 0, err
		}
		client := redis.NewClient(options)
		defer client.Close()
		info := client.InfoMap(ctx, "memory")
		_, err = fmt.Sscan(info.Item("Memory", "used_memory"), &size)
		return size, err
	}
	if kind == sqliteStore {
		place = filepath.Dir(place)
	}
	err = filepath.WalkDir(place, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := os.Stat(path)
		if err == nil {
			size += info.Size()
		}
		return nil // a file may be gone since the directory was read
	})
	return size, err
}

// measureMongo returns the size of the files of all collections and indexes.
func measureMongo(ctx context.Context, url string) (int64, error) {
	client, err := mongo.Connect(mongooptions.Client().ApplyURI(url))
	if err != nil {
		return 0, err
	}
	defer func() { _ = client.Disconnect(ctx) }()
	var stats struct {
		Size int64 `bson:"totalSize"`
	}
	err = client.Database("rheo").RunCommand(ctx, bson.M{"dbStats": 1}).Decode(&stats)
	return stats.Size, err
}

// scaleMongo makes the minutes of the server as long as those of the soak. MongoDB keeps deleted documents for five minutes, for reads of
// old snapshots, and reuses their space after the next checkpoint, which comes once a minute.
func scaleMongo(ctx context.Context, url string) error {
	client, err := mongo.Connect(mongooptions.Client().ApplyURI(url))
	if err != nil {
		return err
	}
	defer func() { _ = client.Disconnect(ctx) }()
	minute := max(1, int(minuteFlag.Seconds()))
	return client.Database("admin").RunCommand(ctx, bson.D{
		{Key: "setParameter", Value: 1}, {Key: "minSnapshotHistoryWindowInSeconds", Value: 5 * minute}, {Key: "syncdelay", Value: minute},
	}).Err()
}
