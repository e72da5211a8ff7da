package mongostore_test

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/cutoff"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
)

func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	o := mongostore.Options{Prefix: newPrefix(), Clock: config.Clock}
	open := func(database *mongo.Database) *mongostore.Store {
		s := mongostore.New(database, &o)
		t.Cleanup(func() { _ = s.Close() })
		if err := s.EnsureSchema(t.Context()); err != nil {
			t.Fatal(err)
		}
		return s
	}
	database := shared.open(t)
	// Unlike a dialer, a monitor does not see the heartbeats of the driver.
	monitor := &event.CommandMonitor{Started: func(context.Context, *event.CommandStartedEvent) { cutter.BeforeCommand() }}
	client := connectTo(t, testservers.Mongo(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) })
	config.First.Store = open(client.Database(database.Name()))
	config.Second.Store = open(database)
	cutoff.RunPairs(t, config)
}
