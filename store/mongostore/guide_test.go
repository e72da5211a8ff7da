package mongostore_test

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestGuideSetUp runs code of docs/guides/mongo.md.
func TestGuideSetUp(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx, database := t.Context(), shared.open(t).Client().Database("rheo_guide_"+newPrefix())
	defer func() { _ = database.Drop(ctx) }()

	run := func() error {
		store := mongostore.New(database, nil)
		defer store.Close()
		if err := store.EnsureSchema(ctx); err != nil {
			return err
		}
		client := rheo.New(store, nil)

		_, err := client.EnsureStream(ctx, "orders", nil)
		return err
	}
	if err := run(); err != nil {
		t.Error(err)
	}
}

// TestGuideTransaction runs code of docs/guides/mongo.md.
func TestGuideTransaction(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1)
	ctx, session, collection, orders := t.Context(), s.startSession(t), s.collection("orders"), s.client.Stream("orders")

	_, err := session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
		if _, err := collection.InsertOne(ctx, bson.M{"_id": "o-1", "total": 12}); err != nil {
			return nil, err
		}
		placed := rheo.Event{ID: "o-1/placed", Type: "order.placed"}
		return nil, orders.AppendTx(ctx, mongostore.SessionTx(session), placed)
	})
	if err != nil {
		t.Fatal(err)
	}
	s.expectLog(t, "orders", 0, "o-1/placed")
}

type Order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

// TestGuideHandler runs code of docs/guides/mongo.md.
func TestGuideHandler(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1, "g")
	mongoClient, invoices := s.database.Client(), s.collection("invoices")

	handler := mongostore.HandleSessionTx(mongoClient, func(ctx context.Context, d *rheo.Delivery, order Order) error {
		_, err := invoices.InsertOne(ctx, bson.M{"order": order.ID, "total": order.Total})
		return err
	})

	if _, err := s.client.Stream("orders").Append(t.Context(), rheo.Event{Payload: rheo.JSON(Order{"o-1", 12})}); err != nil {
		t.Fatal(err)
	}
	d := s.receive(t, "orders", 1)[0]
	if err := handler(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	expectError(t, handler(t.Context(), d), rheo.ErrStaleLease, "")
	s.expectLag(t, "orders", 0)
	s.expectDocuments(t, "invoices", bson.M{"order": "o-1", "total": 12}, 1)
}
