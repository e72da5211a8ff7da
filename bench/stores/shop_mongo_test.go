package stores

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// outboxLease is how long a claimed order stays hidden from the other handlers.
const outboxLease = 15 * time.Second

// mongoShop implements shop.
type mongoShop struct {
	db      *mongo.Database
	outbox  *mongo.Collection
	handler rheo.Handler
}

type outboxDocument struct {
	ID       bson.ObjectID `bson:"_id,omitempty"`
	Customer string
	Payload  string
	Due      time.Time
}

func newMongoShop(b *testing.B, db *mongo.Database) shop {
	b.Helper()
	s := &mongoShop{db: db, outbox: db.Collection("outbox")}
	s.handler = mongostore.HandleSessionTx(db.Client(), func(ctx context.Context, d *rheo.Delivery, _ struct{}) error {
		return s.insert(ctx, "invoices", d.Key)
	})
	must(b, db.CreateCollection(b.Context(), "orders"))
	must(b, db.CreateCollection(b.Context(), "invoices"))
	_, err := s.outbox.Indexes().CreateOne(b.Context(), mongo.IndexModel{Keys: bson.M{"due": 1}})
	must(b, err)
	return s
}

// runTx passes work a context that carries the transaction's session.
func (s *mongoShop) runTx(ctx context.Context, work func(ctx context.Context) error) error {
	session, err := s.db.Client().StartSession()
	if err != nil {
		return err
	}
	defer session.EndSession(ctx)
	_, err = session.WithTransaction(ctx, func(ctx context.Context) (any, error) { return nil, work(ctx) })
	return err
}

func (s *mongoShop) insert(ctx context.Context, collection, customer string) error {
	_, err := s.db.Collection(collection).InsertOne(ctx, bson.M{"customer": customer})
	return err
}

func (s *mongoShop) insertAlone(ctx context.Context, collection, customer string) error {
	return s.runTx(ctx, func(ctx context.Context) error { return s.insert(ctx, collection, customer) })
}

func (s *mongoShop) placeWithRheo(ctx context.Context, orders *rheo.Stream, customer string) error {
	return s.runTx(ctx, func(ctx context.Context) error {
		if err := s.insert(ctx, "orders", customer); err != nil {
			return err
		}
		return orders.AppendTx(ctx, mongostore.SessionTx(mongo.SessionFromContext(ctx)), newOrder(customer))
	})
}

func (s *mongoShop) billWithRheo(ctx context.Context, d *rheo.Delivery) error {
	return s.handler(ctx, d)
}

func (s *mongoShop) placeWithOutbox(ctx context.Context, customer string) error {
	return s.runTx(ctx, func(ctx context.Context) error {
		if err := s.insert(ctx, "orders", customer); err != nil {
			return err
		}
		_, err := s.outbox.InsertOne(ctx, outboxDocument{Customer: customer, Payload: string(payload), Due: time.Now()})
		return err
	})
}

// billFromOutbox claims the order before its transaction, because MongoDB has no SKIP LOCKED, and the handlers'
// transactions would all conflict over the first document.
func (s *mongoShop) billFromOutbox(ctx context.Context) error {
	isDue := bson.M{"due": bson.M{"$lte": time.Now()}}
	claim := bson.M{"$set": bson.M{"due": time.Now().Add(outboxLease)}}
	var order outboxDocument
	err := s.outbox.FindOneAndUpdate(ctx, isDue, claim).Decode(&order)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return errEmptyOutbox
	}
	if err != nil {
		return err
	}
	return s.runTx(ctx, func(ctx context.Context) error {
		if err := s.insert(ctx, "invoices", order.Customer); err != nil {
			return err
		}
		_, err := s.outbox.DeleteOne(ctx, bson.M{"_id": order.ID})
		return err
	})
}
