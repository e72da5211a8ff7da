package mongostore_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// Publish an event and handle it. To run this program, set MONGO_URL to a scratch server, such as
// mongodb://localhost.
func Example() {
	ctx := context.Background()
	mongoClient, err := mongo.Connect(options.Client().ApplyURI(os.Getenv("MONGO_URL")))
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = mongoClient.Disconnect(ctx) }()
	store := mongostore.New(mongoClient.Database("shop"), nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}

	orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
	if err != nil {
		log.Fatal(err)
	}
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	if err != nil {
		log.Fatal(err)
	}

	type Order struct {
		Total int `json:"total"`
	}
	placed := rheo.NewType[Order]("order.placed")
	if _, err := orders.Append(ctx, placed.New("alice", Order{Total: 12})); err != nil {
		log.Fatal(err)
	}

	bill := func(_ context.Context, d *rheo.Delivery, order Order) error {
		fmt.Printf("bill %s: %d\n", d.Key, order.Total)
		return nil
	}
	consumer := rheo.NewConsumer(billing, rheo.Route(placed.Handle(bill)), nil)
	// Drain returns once it has handled the waiting events. A service would call Run instead.
	if _, err := consumer.Drain(ctx); err != nil {
		log.Fatal(err)
	}
}

// An order and its event are committed together. If there is a write conflict, the driver retries the transaction.
func ExampleSessionTx() {
	placeOrder := func(ctx context.Context, session *mongo.Session, collection *mongo.Collection, orders *rheo.Stream, id string) error {
		_, err := session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
			if _, err := collection.InsertOne(ctx, bson.D{{Key: "_id", Value: id}}); err != nil {
				return nil, err
			}
			placed := rheo.Event{Key: id, Type: "order.placed", Payload: rheo.JSON(map[string]string{"id": id})}
			return nil, orders.AppendTx(ctx, mongostore.SessionTx(session), placed)
		})
		return err
	}
	_ = placeOrder
}

// A handler writes an invoice and acknowledges the event in the same transaction, so each order gets exactly one
// invoice.
func ExampleHandleSessionTx() {
	type order struct {
		Total int `json:"total"`
	}
	bill := func(ctx context.Context, billing *rheo.Group, invoices *mongo.Collection) error {
		handler := mongostore.HandleSessionTx(invoices.Database().Client(), func(ctx context.Context, d *rheo.Delivery, o order) error {
			_, err := invoices.InsertOne(ctx, bson.M{"order": d.Key, "total": o.Total}) // ctx has the session
			return err
		})
		return rheo.NewConsumer(billing, handler, nil).Run(ctx)
	}
	_ = bill
}

// You can create the indexes with your own migration tool.
func ExampleIndexes() {
	indexes, err := mongostore.Indexes(nil)
	if err != nil {
		panic(err)
	}
	for _, i := range indexes[:3] {
		fmt.Println(i.Collection, i.Name, i.Keys, i.Unique)
	}
	// Output:
	// rheo_log place {"stream":{"$numberInt":"1"},"partition":{"$numberInt":"1"},"first":{"$numberInt":"1"}} true
	// rheo_log end {"stream":{"$numberInt":"1"},"partition":{"$numberInt":"1"},"last":{"$numberInt":"1"},"first":{"$numberInt":"1"}} false
	// rheo_log ids {"stream":{"$numberInt":"1"},"partition":{"$numberInt":"1"},"ids":{"$numberInt":"1"}} false
}
