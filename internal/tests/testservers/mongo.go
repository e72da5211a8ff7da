package testservers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

var errNoMongo = errors.New("MongoDB is not installed: run make servers, put mongod on the PATH, or set RHEO_TEST_MONGO_URL")

// mongoSettings enable fail points, and turn off work that no test needs.
var mongoSettings = []string{
	"--bind_ip", "127.0.0.1", "--nounixsocket", "--quiet", "--slowms", "60000",
	"--setParameter", "enableTestCommands=1", "--setParameter", "diagnosticDataCollectionEnabled=false",
}

var mongoStorage = []string{"--wiredTigerCacheSizeGB", "1", "--wiredTigerJournalCompressor", "none", "--wiredTigerCollectionBlockCompressor", "none"}

var sharedMongo sharedServer[MongoSet]

// Mongo returns the URL of the replica set that this process's tests share. That is RHEO_TEST_MONGO_URL if it is set,
// and otherwise a single-member set that starts on first use.
//
// It runs the mongod on the PATH, or the one that make servers installed under rheo/mongodb in the user's cache.
// Without either, the test is skipped, or fails if RHEO_TEST_REQUIRE_MONGO is set.
func Mongo(tb testing.TB) string {
	tb.Helper()
	if given := os.Getenv("RHEO_TEST_MONGO_URL"); given != "" {
		return given
	}
	set, err := sharedMongo.startOnce(func() (MongoSet, error) { return startMongoSet(tb.Context(), mongoSetName, 1) })
	checkMongo(tb, err)
	return set[0].URL()
}

// OwnMongoSet starts a replica set for one test, passing args to each mongod. The first member is the primary.
func OwnMongoSet(tb testing.TB, members int, args ...string) MongoSet {
	tb.Helper()
	return ownNamedSet(tb, mongoSetName, members, args...)
}

func ownNamedSet(tb testing.TB, name string, members int, args ...string) MongoSet {
	tb.Helper()
	tier.Ordinary(tb)
	set, err := startMongoSet(tb.Context(), name, members, args...)
	checkMongo(tb, err)
	for _, member := range set {
		tb.Cleanup(member.Kill)
	}
	return set
}

// SingleMongo starts a standalone server for one test. Without a replica set, it has no transactions.
func SingleMongo(tb testing.TB, args ...string) *MongoServer {
	tb.Helper()
	tier.Ordinary(tb)
	m, err := startMongo(tb.Context(), args...)
	checkMongo(tb, err)
	tb.Cleanup(m.Kill)
	return m
}

func checkMongo(tb testing.TB, err error) {
	tb.Helper()
	if errors.Is(err, errNoMongo) && os.Getenv("RHEO_TEST_REQUIRE_MONGO") == "" {
		tb.Skip(err)
	}
	if err != nil {
		tb.Fatal(err)
	}
}

// MongoSet lists the members of a replica set.
type MongoSet []*MongoServer

const mongoSetName = "rheo"

// URL returns a URL that finds the primary, even after a failover.
func (s MongoSet) URL() string {
	return "mongodb://" + strings.Join(s.listAddresses(), ",") + "/?replicaSet=" + mongoSetName
}

func (s MongoSet) listAddresses() []string {
	addresses := make([]string, len(s))
	for i, member := range s {
		addresses[i] = member.Address()
	}
	return addresses
}

func startMongoSet(ctx context.Context, name string, size int, args ...string) (MongoSet, error) {
	set := make(MongoSet, size)
	members := make([]bsonDocument, size)
	for i := range set {
		var err error
		if set[i], err = startMongo(ctx, append([]string{"--replSet", name, "--oplogSize", "256"}, args...)...); err != nil {
			return nil, err
		}
		members[i] = bsonDocument{}.withInt("_id", i).withString("host", set[i].Address())
	}
	config := bsonDocument{}.withString("_id", name).withArray("members", members)
	if _, err := runMongoCommand(ctx, set[0].Address(), bsonDocument{}.withDocument("replSetInitiate", config)); err != nil {
		return nil, fmt.Errorf("cannot make a replica set: %w", err)
	}
	for _, member := range set[1:] {
		if err := member.waitUntil(ctx, "secondary"); err != nil {
			return nil, err
		}
	}
	if size > 1 { // otherwise the members wait ten seconds before they elect a primary
		err := pollUntil(ctx, mongoPatience, func() error {
			_, err := runMongoCommand(ctx, set[0].Address(), bsonDocument{}.withInt("replSetStepUp", 1))
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("cannot elect a primary: %w", err)
		}
	}
	return set, set[0].waitUntil(ctx, "isWritablePrimary")
}

// MongoServer is one mongod with its data.
type MongoServer struct {
	instance
	program  string
	args     []string
	isRouter bool // the program is mongos, which has no data
}

const mongoPatience = 2 * time.Minute

func findMongo() (string, error) {
	if program, err := exec.LookPath("mongod"); err == nil {
		return program, nil
	}
	cache := cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(os.Getenv("HOME"), ".cache"))
	if program, err := exec.LookPath(filepath.Join(cache, "rheo", "mongodb", "bin", "mongod")); err == nil {
		return program, nil
	}
	return "", errNoMongo
}

func startMongo(ctx context.Context, args ...string) (*MongoServer, error) {
	m, err := newMongo(args...)
	if err != nil {
		return nil, err
	}
	err = m.start(ctx)
	return m, err
}

func newMongo(args ...string) (m *MongoServer, err error) {
	m = &MongoServer{args: args}
	if m.program, err = findMongo(); err != nil {
		return nil, err
	}
	// Unlike prepare, keep the current user even if it is root, because no other account can read mongod from that
	// user's cache.
	if m.port, err = ReservePort(); err != nil {
		return nil, err
	}
	if m.dir, err = os.MkdirTemp("", "rheo-mongo-"); err != nil {
		return nil, err
	}
	return m, startCleaner(m.dir)
}

func (m *MongoServer) start(ctx context.Context) error {
	place := []string{
		"--port", strconv.Itoa(m.port), "--logappend", "--logpath", m.logFile(), "--pidfilepath", m.killFile(),
	}
	if !m.isRouter {
		place = slices.Concat(place, mongoStorage, []string{"--dbpath", m.dir})
	}
	if err := m.startProcess(m.newServer(ctx, m.program, slices.Concat(mongoSettings, place, m.args)...)); err != nil {
		return err
	}
	return m.waitUntil(ctx, "")
}

// waitUntil waits until the server answers "hello" and, unless field is empty, that field of the reply is true.
func (m *MongoServer) waitUntil(ctx context.Context, field string) error {
	return m.waitUntilReady(ctx, func(ctx context.Context) error {
		reply, err := runMongoCommand(ctx, m.Address(), bsonDocument{}.withInt("hello", 1))
		if err == nil && field != "" && !reply.isTrue(field) {
			err = fmt.Errorf("%s is false", field)
		}
		return err
	})
}

// Address returns the TCP address of the server.
func (m *MongoServer) Address() string { return m.address() }

// URL returns a URL that connects directly to this server.
func (m *MongoServer) URL() string { return "mongodb://" + m.Address() + "/?directConnection=true" }

// Kill simulates a crash by sending SIGKILL.
func (m *MongoServer) Kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.killProcess()
}

// Restart starts the server again after a Kill, on the same port and data. It does not wait for an election.
func (m *MongoServer) Restart(tb testing.TB) {
	tb.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.server == nil {
		checkMongo(tb, m.start(context.WithoutCancel(tb.Context())))
	}
}
