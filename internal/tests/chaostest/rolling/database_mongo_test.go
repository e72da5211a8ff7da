package rolling

import (
	"context"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo/internal/tests/await"
)

// mongoDatabase implements database.
type mongoDatabase struct {
	*testing.T
	db *mongo.Database
}

func openMongoDatabase(t *testing.T, at place) *mongoDatabase {
	t.Helper()
	db, err := connectMongo(at)
	noError(t, err)
	t.Cleanup(func() { _ = db.Client().Disconnect(context.WithoutCancel(t.Context())) })
	documents := make([]customer, customers)
	for id := range documents {
		documents[id].ID = id
	}
	_, err = db.Collection("customers").InsertMany(t.Context(), documents)
	noError(t, err)
	noError(t, db.CreateCollection(t.Context(), "effects"))
	return &mongoDatabase{T: t, db: db}
}

// beginBackup has nothing to do, because mongodump holds no locks.
func (d *mongoDatabase) beginBackup() (end func()) { return func() {} }

// abortTransactions kills the process's sessions. MongoDB would keep their transactions open for a minute, and the
// test couldn't tell the waits for those from waits that the deploy has caused.
func (d *mongoDatabase) abortTransactions(p *process) {
	admin := d.db.Client().Database("admin", options.Database().SetReadConcern(readconcern.Local()))
	// While the server still lists a connection, a command on it can begin another transaction.
	listActivities := bson.A{
		bson.M{"$currentOp": bson.M{"idleConnections": true, "idleSessions": true}},
		bson.M{"$match": bson.M{"appName": formatAppName(p.cmd.Process.Pid)}},
	}
	began := time.Now()
	await.Until(d.T, "the server has forgotten "+p.name, func() bool {
		cursor, err := admin.Aggregate(d.Context(), listActivities)
		noError(d.T, err)
		var activities []struct {
			Session bson.Raw `bson:"lsid"`
		}
		noError(d.T, cursor.All(d.Context(), &activities))
		for _, a := range activities {
			if a.Session != nil {
				noError(d.T, admin.RunCommand(d.Context(), bson.M{"killSessions": bson.A{a.Session}}).Err())
				d.Logf("killed a session of %s after %v", p.name, time.Since(began).Round(time.Millisecond))
			}
		}
		return len(activities) == 0
	})
}

func (d *mongoDatabase) readOrders() map[int]int64 {
	orders := make(map[int]int64)
	for _, c := range readCollection[customer](d, "customers") {
		orders[c.ID] = c.Orders
	}
	return orders
}

func (d *mongoDatabase) readEffects() []effect {
	var effects []effect
	for _, document := range readCollection[effectDocument](d, "effects") {
		effects = append(effects, effect{document.Group, document.Fact})
	}
	return effects
}

// readCollection returns the documents in their natural order, which on a single server is the order of their inserts.
func readCollection[T any](d *mongoDatabase, name string) []T {
	cursor, err := d.db.Collection(name).Find(d.Context(), bson.M{}, options.Find().SetSort(bson.M{"$natural": 1}))
	noError(d.T, err)
	var documents []T
	noError(d.T, cursor.All(d.Context(), &documents))
	return documents
}
