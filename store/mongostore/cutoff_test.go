package mongostore_test

import (
	"bytes"
	"context"
	"math"
	"net"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
)

type dialer func(ctx context.Context, network, address string) (net.Conn, error)

func (d dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return d(ctx, network, address)
}

func TestCutOff(t *testing.T) {
	t.Parallel()
	config := cutoff.Config{Cutter: new(cutoff.Cutter), Clock: new(cutoff.Clock)}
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
	client := connectTo(t, testservers.Mongo(t), func(o *options.ClientOptions) { o.SetDialer(dialer(config.Cutter.Dial)) })
	config.Caller = open(client.Database(database.Name()))
	config.Other = open(database)
	config.CountRecords = func(ctx context.Context) (total int, err error) {
		notClosing := bson.M{"last": bson.M{"$ne": int64(math.MaxInt64)}}
		for _, suffix := range []string{"log", "groups", "ledgers", "waiting", "dead_letters", "scheduled", "limits", "time_marks"} {
			n, err := database.Collection(o.Prefix+suffix).CountDocuments(ctx, notClosing)
			if err != nil {
				return 0, err
			}
			total += int(n)
		}
		return total, nil
	}
	cutoff.Run(t, config)
}

func TestCallsRecoverFromFaults(t *testing.T) {
	t.Parallel()
	p := newProcess(t, mongostore.Options{})
	cutoff.RunFaults(t, cutoff.FaultConfig{
		Faults:   []cutoff.Fault{cutoff.ReplyLost, cutoff.RequestLost, cutoff.Killed},
		Recovers: true,
		Open: func(t *testing.T, cutter *cutoff.Cutter, clock *cutoff.Clock) rheo.Store {
			t.Helper()
			cutter.IsExempt = func(request []byte) bool { // handshakes and heartbeats
				return bytes.Contains(request, []byte("hello")) || bytes.Contains(request, []byte("isMaster"))
			}
			client := connectTo(t, testservers.Mongo(t), func(o *options.ClientOptions) {
				o.SetDialer(dialer(cutter.Dial)).SetServerMonitoringMode(options.ServerMonitoringModePoll)
			})
			s := mongostore.New(client.Database(p.database.Name()), &mongostore.Options{Prefix: p.options.Prefix, Clock: clock})
			t.Cleanup(func() { _ = s.Close() })
			return s
		},
	})
}
