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

// This file sets up what every command needs: the collections, with the read and write concerns that the store's
// promises rest on, and what the server says about itself, such as whether it has transactions.

// collections are the collections of the store. Each write waits until a majority of the servers has it on disk, and each read
// returns only such data. So what a caller has seen survives the loss of a server. A command that needs other concerns
// uses a Clone.
type collections struct {
	named       func(suffix string) *mongo.Collection
	schema      *mongo.Collection // one document with the version
	streams     *mongo.Collection
	groups      *mongo.Collection
	ledgers     *mongo.Collection
	deadLetters *mongo.Collection // pages of dead letters
	log         *mongo.Collection // commits
	scheduled   *mongo.Collection
	waiting     *mongo.Collection // rows of events that wait
	limits      *mongo.Collection // records of store.LimitKeeper
	deletions   *mongo.Collection // streams and groups that are deleted, until all of their documents are
}

func collectionsOf(database *mongo.Database, prefix string) collections {
	own := options.Collection().
		SetWriteConcern(onMajorityDisks()).
		SetReadConcern(readconcern.Majority()).
		SetReadPreference(readpref.Primary()).
		SetBSONOptions(&options.BSONOptions{}).
		SetRegistry(bson.NewRegistry())
	named := func(suffix string) *mongo.Collection { return database.Collection(prefix+suffix, own) }
	return collections{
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

// serverInfo has the server's last reply to the command hello.
type serverInfo struct{ last atomic.Pointer[helloReply] }

type helloReply struct {
	LocalTime time.Time `bson:"localTime"`
	SetName   string    `bson:"setName"`
	Message   string    `bson:"msg"`
	IsPrimary bool      `bson:"isWritablePrimary"`
}

// hasTransactions reports whether the server belongs to a replica set or a sharded cluster. These have transactions and change
// streams.
func (h *helloReply) hasTransactions() bool { return h.SetName != "" || h.Message == "isdbgrid" }

// runHello asks the primary server for its kind and its time.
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

// checkPrimary returns an error if the server was no primary when it last told the time, and still is none. A client with
// directConnection also reads from a secondary.
func (m *mongoStore) checkPrimary(ctx context.Context) error {
	if last := m.server.last.Load(); last == nil || last.IsPrimary {
		return nil
	}
	if reply, err := m.runHello(ctx); err != nil || reply.IsPrimary {
		return err
	}
	return fmt.Errorf("%w: the server is not the primary; connect to the replica set, without directConnection", rheo.ErrUnavailable)
}

// hasTransactions reports whether the server has transactions and change streams. It asks the server once.
func (m *mongoStore) hasTransactions(ctx context.Context) (bool, error) {
	reply := m.server.last.Load()
	if reply == nil {
		var err error
		if reply, err = m.runHello(ctx); err != nil {
			return false, err
		}
	}
	return reply.hasTransactions(), nil
}

// ownCollections has the names of the collections whose settings Advise checks, without the prefix.
var ownCollections = []string{
	"schema", "streams", "groups", "ledgers", "waiting", "limits", "dead_letters", "log", "scheduled", "deletions",
	"time_marks",
}

func (m *mongoStore) timeMarks() *mongo.Collection { return m.collections.named("time_marks") }
