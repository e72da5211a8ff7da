package rolling

import (
	"context"
	"fmt"
	"os"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

func (s *shop) openMongo(ctx context.Context, p place) error {
	db, err := connectMongo(p)
	if err != nil {
		return err
	}
	store := mongostore.New(db, nil)
	s.store = store
	s.customers = mongoCustomers{db.Collection("customers")}
	s.handler = mongostore.HandleSessionTx(db.Client(), func(ctx context.Context, d *rheo.Delivery, f fact) error {
		_, err := db.Collection("effects").InsertOne(ctx, effectDocument{d.Group, f.withTickTime(d)})
		return err
	})
	return store.EnsureSchema(ctx)
}

// connectMongo reads and writes with a majority, because Rheo promises order only after such commits.
func connectMongo(p place) (*mongo.Database, error) {
	settings := options.Client().ApplyURI(p.DSN).SetAppName(formatAppName(os.Getpid()))
	settings.SetReadConcern(readconcern.Majority()).SetWriteConcern(writeconcern.Majority())
	client, err := mongo.Connect(settings)
	if err != nil {
		return nil, err
	}
	return client.Database("shop"), nil
}

// formatAppName returns the name under which the server lists a process's connections and transactions.
func formatAppName(pid int) string { return fmt.Sprint("shop-", pid) }

// effectDocument gets a new ID each time that it is inserted, so nothing hides a second effect.
type effectDocument struct {
	Group string
	Fact  fact
}

// mongoCustomers implements customerTable.
type mongoCustomers struct{ collection *mongo.Collection }

func (t mongoCustomers) readCustomer(ctx context.Context, id int) (customer, error) {
	var c customer
	err := t.collection.FindOne(ctx, bson.M{"_id": id}).Decode(&c)
	return c, err
}

func (t mongoCustomers) readLatestCustomer(ctx context.Context) (customer, error) {
	var c customer
	err := t.collection.FindOne(ctx, bson.M{}, options.FindOne().SetSort(bson.M{"ordered_at": -1})).Decode(&c)
	return c, err
}

func (t mongoCustomers) saveOrder(ctx context.Context, order fact, publish publishFunc) error {
	session, err := t.collection.Database().Client().StartSession()
	if err != nil {
		return err
	}
	defer session.EndSession(ctx)
	_, err = session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
		before := bson.M{"_id": order.Customer, "orders": order.Number - 1}
		after := bson.M{"orders": order.Number, "ordered_at": time.Now().UnixMicro()}
		result, err := t.collection.UpdateOne(ctx, before, bson.M{"$set": after})
		if err != nil || result.MatchedCount == 0 {
			return nil, err
		}
		return nil, publish(ctx, mongostore.SessionTx(session))
	})
	return err
}
