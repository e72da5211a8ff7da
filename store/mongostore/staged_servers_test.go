package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// These tests of staging need servers of their own.

func runAdmin(t *testing.T, client *mongo.Client, command bson.D) {
	t.Helper()
	noError(t, client.Database("admin").RunCommand(t.Context(), command).Err())
}

func setFailPoint(t *testing.T, client *mongo.Client, name, mode string) {
	t.Helper()
	runAdmin(t, client, bson.D{{Key: "configureFailPoint", Value: name}, {Key: "mode", Value: mode}})
}

// Majority reads stand still, as they do on a new primary, while a commit reaches only the server itself. An append
// must not overtake that commit. Nor may its event get into the log, because a failover could still roll it back.
func TestCommitThatMajorityReadsMiss(t *testing.T) {
	t.Parallel()
	s := newProcessAt(t, newProxyTo(t, testservers.OwnMongoSet(t, 1)[0].URL()), nil, mongostore.Options{Prefix: newPrefix()})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a")...)
	s.expectLog(t, "s", 0, "a")
	other := s.newNeighbor(t)
	noError(t, other.tryMove(t.Context()))

	setFailPoint(t, s.database.Client(), "disableSnapshotting", "alwaysOn")
	session := s.startSession(t)
	noError(t, session.StartTransaction(options.Transaction().SetWriteConcern(writeconcern.W1())))
	noError(t, s.client.Stream("s").AppendTx(t.Context(), mongostore.SessionTx(session), rheo.Event{ID: "b"}))
	noError(t, session.CommitTransaction(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, _, err := other.tryAppend(ctx, "s", eventsFor(0, "c")...)
	if err == nil || errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the append returned %v, want it to give up before it writes", err)
	}
	s.expectDocuments(t, "log", bson.M{"ids": bson.M{"$in": bson.A{"b", "c"}}}, 0)

	setFailPoint(t, s.database.Client(), "disableSnapshotting", "off")
	other.append(t, "s", eventsFor(0, "c")...)
	s.expectLog(t, "s", 0, "a", "b", "c")
}

// The mover has seen the newest event when two more transactions commit. Its scan might find the second without the
// first, so it must take neither.
func TestScanStopsAtTheNewestEvent(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{WithoutChangeStream: true})
	s.create(t, "s", 1)
	s.commit(t, eventsFor(0, "a")...)
	mover := s.newNeighbor(t)
	commitMore := sync.OnceFunc(func() { s.commit(t, eventsFor(0, "b")...) })
	mover.proxy.watchRequests(func(_ string, body bson.Raw) {
		if direction, _ := body.Lookup("sort", "arrival").AsInt64OK(); direction == 1 {
			commitMore()
		}
	})
	noError(t, mover.tryMove(t.Context()))
	s.expectDocuments(t, "scheduled", bson.M{"id": "b"}, 1)
	s.expectLog(t, "s", 0, "a", "b")
}

// publishers append numbered events with a key each, alternately in a transaction and with Append in another process.
type publishers struct {
	t       *testing.T
	streams []*rheo.Stream
	clients []*mongo.Client
	count   atomic.Int64
	stop    func()
}

const publisherCount = 4

func startPublishers(t *testing.T, urls ...string) *publishers {
	t.Helper()
	p := &publishers{t: t}
	for _, url := range urls {
		client := connectTo(t, url, nil)
		s := mongostore.New(client.Database("shop"), nil)
		t.Cleanup(func() { _ = s.Close() })
		noError(t, s.EnsureSchema(t.Context()))
		stream, err := rheo.New(s, nil).EnsureStream(t.Context(), "s", &rheo.StreamConfig{Partitions: 2})
		noError(t, err)
		p.streams = append(p.streams, stream)
		p.clients = append(p.clients, client)
	}
	noError(t, p.clients[0].Database("sales").CreateCollection(t.Context(), "orders"))
	var isStopped atomic.Bool
	var running sync.WaitGroup
	for key := range publisherCount {
		running.Go(func() {
			for n := 0; !isStopped.Load() && !t.Failed(); n++ {
				p.publish(n, rheo.Event{ID: fmt.Sprint(key, "/", n), Key: fmt.Sprint(key)})
			}
		})
	}
	p.stop = func() {
		isStopped.Store(true)
		running.Wait()
	}
	t.Cleanup(p.stop)
	return p
}

// publish repeats the call until it is confirmed.
func (p *publishers) publish(n int, e rheo.Event) {
	ctx := p.t.Context()
	stream := p.streams[n%len(p.streams)]
	isConfirmed := await.Poll(2*time.Minute, func() bool {
		if n%3 == 2 {
			_, err := stream.Append(ctx, e)
			return err == nil
		}
		client := p.clients[n%len(p.clients)]
		err := client.UseSession(ctx, func(ctx context.Context) error {
			session := mongo.SessionFromContext(ctx)
			_, err := session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
				if _, err := client.Database("sales").Collection("orders").InsertOne(ctx, bson.M{"event": e.ID}); err != nil {
					return nil, err
				}
				return nil, stream.AppendTx(ctx, mongostore.SessionTx(session), e)
			}, options.Transaction().SetWriteConcern(writeconcern.Majority()))
			return err
		})
		return err == nil
	})
	if !isConfirmed {
		p.t.Errorf("cannot publish %s", e.ID)
	}
	p.count.Add(1)
}

func (p *publishers) awaitMore() {
	want := p.count.Load() + 40
	await.Until(p.t, "more events are published", func() bool { return p.count.Load() >= want || p.t.Failed() })
}

// checkOrder stops the publishers, and checks that the log has each key's events once and in order.
func (p *publishers) checkOrder() {
	p.stop()
	events, err := rheo.Collect(p.streams[0].Query(p.t.Context(), rheo.Filter{}, nil))
	noError(p.t, err)
	next := make(map[string]int)
	for _, e := range events {
		if want := fmt.Sprint(e.Key, "/", next[e.Key]); e.ID != want {
			p.t.Fatalf("the log has %s where %s belongs", e.ID, want)
		}
		next[e.Key]++
	}
	if int64(len(events)) != p.count.Load() {
		p.t.Errorf("the log has %d of %d events", len(events), p.count.Load())
	}
}

// The primary is alternately replaced in good order, and killed.
func TestStagingKeepsOrderThroughElections(t *testing.T) {
	t.Parallel()
	tier.NoRerun(t)
	set := testservers.OwnMongoSet(t, 3)
	url := set.URL() + "&heartbeatFrequencyMS=500"
	p := startPublishers(t, url, url)
	for election := range tier.Size(2, 12) {
		p.awaitMore()
		isKilled := election%2 == 1
		primary := -1
		await.Until(t, "a member is the primary", func() bool {
			primary = slices.IndexFunc(set, func(m *testservers.MongoServer) bool { return isPrimary(t, m) })
			return primary >= 0
		})
		old := set[primary]
		if isKilled {
			old.Kill()
		}
		others := slices.DeleteFunc(slices.Clone(set), func(m *testservers.MongoServer) bool { return m == old })
		await.Until(t, "another member is elected", func() bool { return stepUp(t, others[0]) || stepUp(t, others[1]) })
		p.awaitMore()
		old.Restart(t)
	}
	p.checkOrder()
}

func askMember(t *testing.T, member *testservers.MongoServer, command string) (bson.Raw, error) {
	t.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI(member.URL()))
	noError(t, err)
	defer func() { _ = client.Disconnect(t.Context()) }()
	return client.Database("admin").RunCommand(t.Context(), bson.D{{Key: command, Value: 1}}).Raw()
}

func isPrimary(t *testing.T, member *testservers.MongoServer) bool {
	t.Helper()
	hello, err := askMember(t, member, "hello")
	return err == nil && hello.Lookup("isWritablePrimary").Boolean()
}

func stepUp(t *testing.T, member *testservers.MongoServer) bool {
	t.Helper()
	_, err := askMember(t, member, "replSetStepUp")
	return err == nil
}

// The staged events live on one shard, and the orders and part of the log on another. A commit is confirmed before the
// shards have applied it, as is the default in early 5.0 releases.
func TestStagingKeepsOrderOnShards(t *testing.T) {
	tier.Repetition(t) // TestAppendWaitsForCommitOnShards has the case that only shards can cause
	t.Parallel()
	router, shards := testservers.OwnMongoShards(t, 1, 1)
	for _, shard := range shards {
		confirmEarly := bson.D{{Key: "setParameter", Value: 1}, {Key: "coordinateCommitReturnImmediatelyAfterPersistingDecision", Value: true}}
		runAdmin(t, connectTo(t, shard[0].URL(), nil), confirmEarly)
	}
	admin := connectTo(t, router.URL(), nil)
	runAdmin(t, admin, bson.D{{Key: "enableSharding", Value: "shop"}, {Key: "primaryShard", Value: "shard0"}})
	runAdmin(t, admin, bson.D{{Key: "enableSharding", Value: "sales"}, {Key: "primaryShard", Value: "shard1"}})
	p := startPublishers(t, router.URL(), router.URL())
	p.awaitMore()
	key := bson.D{{Key: "stream", Value: 1}, {Key: "partition", Value: 1}}
	second := bson.D{{Key: "stream", Value: "s"}, {Key: "partition", Value: 1}}
	runAdmin(t, admin, bson.D{{Key: "shardCollection", Value: "shop.rheo_log"}, {Key: "key", Value: key}})
	runAdmin(t, admin, bson.D{{Key: "split", Value: "shop.rheo_log"}, {Key: "middle", Value: second}})
	runAdmin(t, admin, bson.D{{Key: "moveChunk", Value: "shop.rheo_log"}, {Key: "find", Value: second}, {Key: "to", Value: "shard1"}})
	p.awaitMore()
	p.checkOrder()
}

// The coordinator confirms a commit, and then stalls before it tells the shard that has the staged event.
func TestAppendWaitsForCommitOnShards(t *testing.T) {
	t.Parallel()
	router, shards := testservers.OwnMongoShards(t, 1, 1)
	admin := connectTo(t, router.URL(), nil)
	runAdmin(t, admin, bson.D{{Key: "enableSharding", Value: "shop"}, {Key: "primaryShard", Value: "shard0"}})
	runAdmin(t, admin, bson.D{{Key: "enableSharding", Value: "sales"}, {Key: "primaryShard", Value: "shard1"}})
	noError(t, admin.Database("sales").CreateCollection(t.Context(), "orders"))
	s := &process{database: admin.Database("shop")}
	s.open(t)
	noError(t, s.EnsureSchema(t.Context()))
	s.create(t, "s", 1)
	coordinator := connectTo(t, shards[1][0].URL(), nil) // the transaction's first shard
	runAdmin(t, coordinator, bson.D{{Key: "setParameter", Value: 1}, {Key: "coordinateCommitReturnImmediatelyAfterPersistingDecision", Value: true}})
	setFailPoint(t, coordinator, "hangBeforeSendingCommit", "alwaysOn")
	_, err := s.startSession(t).WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
		if _, err := admin.Database("sales").Collection("orders").InsertOne(ctx, bson.M{}); err != nil {
			return nil, err
		}
		return nil, s.client.Stream("s").AppendTx(ctx, mongostore.SessionTx(mongo.SessionFromContext(ctx)), rheo.Event{ID: "a"})
	})
	noError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, _, err := s.tryAppend(ctx, "s", eventsFor(0, "b")...); err == nil {
		t.Error("the append has not waited for the commit")
	}
	setFailPoint(t, coordinator, "hangBeforeSendingCommit", "off")
	s.append(t, "s", eventsFor(0, "b")...)
	s.expectLog(t, "s", 0, "a", "b")
}

// A dashboard may have a user that can only read, or privileges on single collections instead of the database.
func TestLimitedUserReadsBesideStagedEvents(t *testing.T) {
	t.Parallel()
	server := testservers.OwnMongoSet(t, 1)[0]
	s := newProcessAt(t, newProxyTo(t, server.URL()), nil, mongostore.Options{Prefix: newPrefix()})
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, "a")...)
	s.commit(t, eventsFor(0, "b")...)
	reader := *s
	var moveOnce atomic.Bool // another process moves the events just after the reader has failed to
	monitor := &event.CommandMonitor{Failed: func(context.Context, *event.CommandFailedEvent) {
		if moveOnce.Swap(false) {
			noError(t, s.tryMove(t.Context()))
		}
	}}
	reader.database = connectTo(t, server.URL(), func(o *options.ClientOptions) { o.SetAppName("reader").SetMonitor(monitor) }).Database(s.database.Name())
	reader.open(t)
	refuse := func(mode any, commands ...string) {
		const unauthorized = 13
		runAdmin(t, s.database.Client(), bson.D{
			{Key: "configureFailPoint", Value: "failCommand"},
			{Key: "mode", Value: mode},
			{Key: "data", Value: bson.M{"failCommands": commands, "errorCode": unauthorized, "appName": "reader"}},
		})
	}
	refuse("alwaysOn", "insert", "update", "delete")
	expectError(t, reader.tryMove(t.Context()), rheo.ErrUnavailable, "start a consumer")
	noError(t, reader.tryMove(store.AllowPending(t.Context())))
	moveOnce.Store(true)
	reader.expectLog(t, "s", 0, "a", "b")

	refuse(bson.M{"times": 1}, "aggregate") // the look for staged events
	expectError(t, reader.tryMove(t.Context()), rheo.ErrRefused, "readWrite")

	refuse(bson.M{"times": 1}, "aggregate") // the change stream on the whole database
	hints, stop := reader.Notify("s")
	defer stop()
	<-hints
	s.append(t, "s", eventsFor(0, "c")...)
	<-hints
}
