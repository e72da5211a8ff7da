package mongostore_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testRun{m}) }

// testRun runs the tests and cleans up, before goleak counts the goroutines.
type testRun struct{ m *testing.M }

func (r testRun) Run() int {
	defer testservers.Shutdown()
	code := r.m.Run()
	if err := shared.dropCollections(); err != nil {
		fmt.Println("cannot drop the collections of the tests:", err)
		return 1
	}
	return code
}

// shared is the database that all tests use, each with collections of its own.
var shared sharedDatabase

type sharedDatabase struct {
	mu       sync.Mutex
	database *mongo.Database
	free     map[bool][]string // the prefixes that tests have given back, by Options.PayloadIndex
}

var (
	runPrefix   = fmt.Sprintf("t%d_", time.Now().UnixNano()%1_000_000_000)
	prefixCount atomic.Int64
)

// newPrefix returns a prefix for collections that do not exist yet.
func newPrefix() string { return fmt.Sprint(runPrefix, prefixCount.Add(1), "_") }

// open returns the database, without a proxy.
func (d *sharedDatabase) open(tb testing.TB) *mongo.Database {
	tb.Helper()
	uri := testservers.Mongo(tb)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.database == nil {
		client, err := mongo.Connect(options.Client().ApplyURI(uri))
		if err != nil {
			tb.Fatal(err)
		}
		name := "rheo_test"
		if u, err := url.Parse(uri); err == nil && strings.Trim(u.Path, "/") != "" {
			name = strings.Trim(u.Path, "/")
		}
		d.database, d.free = client.Database(name), make(map[bool][]string)
	}
	return d.database
}

// borrowPrefix returns the prefix of empty collections. Earlier tests may have used them, because indexes take longer to create than
// most tests to run. A test that changes indexes or other settings of a collection must use newPrefix.
func (d *sharedDatabase) borrowPrefix(tb testing.TB, o mongostore.Options) string {
	tb.Helper()
	database := d.open(tb)
	prefix, used := d.takePrefix(o.PayloadIndex)
	if used {
		err := forEachCollection(tb.Context(), database, prefix, func(c *mongo.Collection) error {
			_, err := c.DeleteMany(tb.Context(), bson.D{})
			return err
		})
		if err != nil {
			tb.Fatal(err)
		}
	}
	tb.Cleanup(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if !tb.Failed() {
			d.free[o.PayloadIndex] = append(d.free[o.PayloadIndex], prefix)
		}
	})
	return prefix
}

func (d *sharedDatabase) takePrefix(payloadIndex bool) (prefix string, used bool) {
	const resting = 3 // the server may still run a command that one of the last tests has canceled
	d.mu.Lock()
	defer d.mu.Unlock()
	free := d.free[payloadIndex]
	if len(free) <= resting {
		return newPrefix(), false
	}
	d.free[payloadIndex] = free[1:]
	return free[0], true
}

// dropCollections drops what the tests have created, and disconnects.
func (d *sharedDatabase) dropCollections() error {
	if d.database == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	defer func() { _ = d.database.Client().Disconnect(ctx) }()
	return forEachCollection(ctx, d.database, runPrefix, func(c *mongo.Collection) error { return c.Drop(ctx) })
}

func forEachCollection(ctx context.Context, database *mongo.Database, prefix string, f func(*mongo.Collection) error) error {
	names, err := database.ListCollectionNames(ctx, bson.M{"name": bson.Regex{Pattern: "^" + prefix}}, options.ListCollections().SetNameOnly(true))
	for _, name := range names {
		if err := f(database.Collection(name)); err != nil {
			return err
		}
	}
	return err
}
