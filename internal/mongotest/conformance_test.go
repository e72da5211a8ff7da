package mongotest_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// newConfig returns a configuration for the conformance suite, with new collections for each case.
func newConfig(t *testing.T, o mongostore.Options) storetest.Config {
	t.Helper()
	var clients [len(servers)]*mongo.Client
	for i := range clients {
		clients[i] = connect(t, newProxy(t), nil)
	}
	type place struct {
		database *mongo.Database
		prefix   string
	}
	var places sync.Map // store → place
	var next atomic.Int64
	open := func(p place, clock storekit.Clock) rheo.Store {
		o := o
		o.Prefix, o.Clock = p.prefix, clock
		s := mongostore.New(p.database, &o)
		places.Store(s, p)
		return s
	}
	join := func(_ *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
		p, _ := places.Load(s)
		return open(p.(place), clock)
	}
	c := storetest.Config{
		Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
			t.Helper()
			prefix := newPrefix()
			p := place{clients[next.Add(1)%int64(len(clients))].Database(databaseFor(prefix)), prefix}
			dropAfter(t, p.database, p.prefix)
			return open(p, clock)
		},
		Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			if err := s.(*mongostore.Store).Close(); err != nil {
				t.Fatal(err)
			}
			return join(t, s, clock)
		},
		Join: join,
		RemoveRows: func(t *testing.T, s rheo.Store, stream string, partition int, sequences []int64) {
			t.Helper()
			p, _ := places.Load(s)
			for _, sequence := range sequences {
				unsetEvent(t, p.(place).database.Collection(p.(place).prefix+"log"), stream, partition, sequence)
			}
			// An erasure empties the cache, which still has the events, even if it erases nothing.
			if _, err := s.Erase(t.Context(), store.EraseRequest{Stream: stream}); err != nil {
				t.Fatal(err)
			}
		},
	}
	if realURL() == "" {
		c.Scale = 0.03 // FerretDB reads whole collections
	} else if newProcess(t, o).hasTransactions(t) {
		c.OneWriter = true // in each partition
		c.BeginTx = func(t *testing.T, s rheo.Store) storetest.Transaction {
			t.Helper()
			p, _ := places.Load(s)
			return beginTransaction(t, p.(place).database.Client())
		}
	}
	return c
}

func beginTransaction(t *testing.T, client *mongo.Client) storetest.Transaction {
	t.Helper()
	ctx := context.WithoutCancel(t.Context()) // the suite rolls back after the test has ended
	session, err := client.StartSession()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { session.EndSession(ctx) })
	if err := session.StartTransaction(); err != nil {
		t.Fatal(err)
	}
	return storetest.Transaction{
		Tx:       mongostore.SessionTx(session),
		Commit:   func() error { return session.CommitTransaction(ctx) },
		Rollback: func() error { return session.AbortTransaction(ctx) },
	}
}

// unsetEvent removes an event from its document, as $unset does: null takes its place.
func unsetEvent(t *testing.T, log *mongo.Collection, stream string, partition int, sequence int64) {
	t.Helper()
	filter := bson.D{
		{Key: "stream", Value: stream},
		{Key: "partition", Value: partition},
		{Key: "first", Value: bson.D{{Key: "$lte", Value: sequence}}},
		{Key: "last", Value: bson.D{{Key: "$gte", Value: sequence}}},
	}
	var found struct {
		First  int64 `bson:"first"`
		Events []any `bson:"events"`
	}
	if err := log.FindOne(t.Context(), filter).Decode(&found); err != nil {
		t.Fatal(err)
	}
	found.Events[sequence-found.First] = nil
	if _, err := log.UpdateOne(t.Context(), filter, bson.D{{Key: "$set", Value: bson.D{{Key: "events", Value: found.Events}}}}); err != nil {
		t.Fatal(err)
	}
}

func TestConformance(t *testing.T) {
	t.Parallel()
	config := newConfig(t, mongostore.Options{PayloadIndex: true})
	storetest.Run(t, config)
	storetest.RunModel(t, config)
}
