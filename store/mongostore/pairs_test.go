package mongostore_test

import (
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
)

func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock), HasManyStops: true}
	o := mongostore.Options{Prefix: newPrefix(), Clock: config.Clock}
	open := func(database *mongo.Database) cutoff.Peer {
		s := mongostore.New(database, &o)
		t.Cleanup(func() { _ = s.Close() })
		if err := s.EnsureSchema(t.Context()); err != nil {
			t.Fatal(err)
		}
		inTx := func(ctx context.Context, run func(rheo.Tx) error) error { return tryTx(ctx, database.Client(), run) }
		return cutoff.Peer{Store: s, InTx: inTx}
	}
	database := shared.open(t)
	// Unlike a dialer, a monitor does not see the heartbeats of the driver.
	monitor := &event.CommandMonitor{Started: func(context.Context, *event.CommandStartedEvent) { cutter.BeforeCommand() }}
	client := connectTo(t, testservers.Mongo(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) })
	config.First = open(client.Database(database.Name()))
	config.Second = open(database)
	cutoff.RunPairs(t, config)
}

// tryTx does not repeat a transaction after a conflict, because the other one may be stopped with the same lease.
func tryTx(ctx context.Context, client *mongo.Client, run func(rheo.Tx) error) error {
	session, err := client.StartSession()
	if err != nil {
		return err
	}
	defer session.EndSession(ctx)
	if err := session.StartTransaction(); err != nil {
		return err
	}
	err = run(mongostore.SessionTx(session))
	var labeled mongo.LabeledError
	if errors.As(err, &labeled) && labeled.HasErrorLabel("TransientTransactionError") {
		return rheo.ErrStaleLease
	}
	if err != nil {
		return err
	}
	return session.CommitTransaction(ctx)
}
