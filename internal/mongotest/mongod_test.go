package mongotest_test

import (
	"context"
	"flag"
	"os"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storetest"
)

var mongodFlag = flag.Bool("mongod", false, "start the mongod on the PATH as a replica set, and use it instead of FerretDB")

// startReplicaSet starts a replica set of one server, and makes all tests use it.
func startReplicaSet() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	url, err := testservers.StartMongo(ctx, "--replSet", "rheo")
	if err != nil {
		return err
	}
	client, err := mongo.Connect(options.Client().ApplyURI(url))
	if err != nil {
		return err
	}
	defer func() { _ = client.Disconnect(ctx) }()
	admin := client.Database("admin")
	if err := admin.RunCommand(ctx, bson.M{"replSetInitiate": bson.M{}}).Err(); err != nil {
		return err
	}
	var hello struct {
		IsPrimary bool `bson:"isWritablePrimary"`
	}
	for tick := time.Tick(50 * time.Millisecond); !hello.IsPrimary; <-tick {
		if err := admin.RunCommand(ctx, bson.M{"hello": 1}).Decode(&hello); err != nil {
			return err
		}
	}
	return os.Setenv(urlVariable, url)
}

func BenchmarkMongo(b *testing.B) {
	if realURL() == "" {
		b.Skip("the speed of FerretDB says nothing about MongoDB; pass -mongod")
	}
	client, err := mongo.Connect(options.Client().ApplyURI(realURL()))
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = client.Disconnect(b.Context()) }()
	storetest.Benchmark(b, func(b *testing.B) rheo.Store {
		b.Helper()
		prefix := newPrefix()
		database := client.Database(databaseFor(prefix))
		dropAfter(b, database, prefix)
		return mongostore.New(database, &mongostore.Options{Prefix: prefix})
	})
}
