package mongostore

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo"
)

// collections holds the store's collections. Writes wait until a majority of servers has journaled them, and reads
// return only majority-committed data, so whatever a caller has seen survives the loss of a server. Commands that need
// other concerns use Clone.
type collections struct {
	database    *mongo.Database // for the change stream, with the same options as the collections
	named       func(suffix string) *mongo.Collection
	schema      *mongo.Collection // the schema version
	streams     *mongo.Collection
	groups      *mongo.Collection
	ledgers     *mongo.Collection
	deadLetters *mongo.Collection // dead letters that overflowed their ledger
	log         *mongo.Collection // events, batched into commits
	scheduled   *mongo.Collection // scheduled and staged events
	waiting     *mongo.Collection // long-waiting events; see waiting.go
	limits      *mongo.Collection // records of store.LimitKeeper
	deletions   *mongo.Collection // deletions of streams and groups that are still in progress
}

func collectionsOf(database *mongo.Database, prefix string) collections {
	own := options.Collection().
		SetWriteConcern(onMajorityDisks()).
		SetReadConcern(readconcern.Majority()).
		SetReadPreference(readpref.Primary()).
		SetBSONOptions(&options.BSONOptions{}).
		SetRegistry(bson.NewRegistry())
	named := func(suffix string) *mongo.Collection { return database.Collection(prefix+suffix, own) }
	watched := options.Database().SetReadConcern(readconcern.Majority()).SetReadPreference(readpref.Primary()).
		SetBSONOptions(&options.BSONOptions{}).SetRegistry(bson.NewRegistry())
	return collections{
		database:    database.Client().Database(database.Name(), watched),
		named:       named,
		schema:      named("schema"),
		streams:     named("streams"),
		groups:      named("groups"),
		ledgers:     named("ledgers"),
		deadLetters: named("dead_letters"),
		log:         named("log"),
		scheduled:   named("scheduled"),
		waiting:     named("waiting"),
		limits:      named("limits"),
		deletions:   named("deletions"),
	}
}

func onMajorityDisks() *writeconcern.WriteConcern {
	journaled := true
	return &writeconcern.WriteConcern{W: writeconcern.WCMajority, Journal: &journaled}
}

// serverInfo holds the server's latest reply to the hello command.
type serverInfo struct{ last atomic.Pointer[helloReply] }

type helloReply struct {
	LocalTime time.Time `bson:"localTime"`
	SetName   string    `bson:"setName"`
	Message   string    `bson:"msg"`
	IsPrimary bool      `bson:"isWritablePrimary"`
}

// hasTransactions reports whether the server is part of a replica set or sharded cluster, which transactions and change
// streams require.
func (h *helloReply) hasTransactions() bool { return h.SetName != "" || h.isSharded() }

func (h *helloReply) isSharded() bool { return h.Message == "isdbgrid" }

// runHello asks the primary for its topology and time, and caches both.
func (m *mongoStore) runHello(ctx context.Context) (*helloReply, error) {
	reply := new(helloReply)
	sent := time.Now()
	err := m.database.RunCommand(ctx, bson.D{{Key: "hello", Value: 1}}, options.RunCmd().SetReadPreference(readpref.Primary())).Decode(reply)
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	m.clock.AddSample(sent, reply.LocalTime.UnixMicro())
	m.server.last.Store(reply)
	return reply, nil
}

// checkPrimary returns an error if we are connected to a secondary, which directConnection allows. It asks the server
// only if the cached hello reply came from a secondary.
func (m *mongoStore) checkPrimary(ctx context.Context) error {
	if last := m.server.last.Load(); last == nil || last.IsPrimary {
		return nil
	}
	if reply, err := m.runHello(ctx); err != nil || reply.IsPrimary {
		return err
	}
	return fmt.Errorf("%w: the server is not the primary; connect to the replica set, without directConnection", rheo.ErrUnavailable)
}

// describeServer returns the cached hello reply, if there is one.
func (m *mongoStore) describeServer(ctx context.Context) (*helloReply, error) {
	reply := m.server.last.Load()
	if reply != nil {
		return reply, nil
	}
	return m.runHello(ctx)
}

// hasTransactions reports whether the server supports transactions and change streams.
func (m *mongoStore) hasTransactions(ctx context.Context) (bool, error) {
	reply, err := m.describeServer(ctx)
	if err != nil {
		return false, err
	}
	return reply.hasTransactions(), nil
}

// ownCollections lists the store's collections, without their prefix.
var ownCollections = []string{
	"schema", "streams", "groups", "ledgers", "waiting", "limits", "dead_letters", "log", "scheduled", "deletions",
	"time_marks",
}

// selectOwnCollections returns a filter for listCollections.
func (m *mongoStore) selectOwnCollections() bson.D {
	var names []string
	for _, name := range ownCollections {
		names = append(names, m.options.Prefix+name)
	}
	return bson.D{{Key: "name", Value: bson.D{{Key: "$in", Value: names}}}}
}

func (m *mongoStore) timeMarks() *mongo.Collection { return m.collections.named("time_marks") }
