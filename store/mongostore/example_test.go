package mongostore_test

import (
	"context"
	"fmt"
	"os"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

func Example() {
	run := func(ctx context.Context) error {
		client, err := mongo.Connect(options.Client().ApplyURI(os.Getenv("MONGO_URL")))
		if err != nil {
			return err
		}
		defer func() { _ = client.Disconnect(context.WithoutCancel(ctx)) }()
		store := mongostore.New(client.Database("shop"), nil)
		defer store.Close()
		if err := store.EnsureSchema(ctx); err != nil {
			return err
		}
		orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 8})
		if err != nil {
			return err
		}
		_, err = orders.Append(ctx, rheo.Event{Key: "alice", Type: "order.placed"})
		return err
	}
	_ = run
}

// An order and its event are committed together. If another transaction is faster, the driver repeats this one.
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

// A handler writes an invoice and acknowledges the event in the same transaction. So there is exactly one invoice for each order.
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
