package mongotest_test

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestGuideSetUp runs code of docs/guides/mongo.md.
func TestGuideSetUp(t *testing.T) {
	t.Parallel()
	ctx, database := t.Context(), connect(t, newProxy(t), nil).Database("rheo_guide_"+newPrefix())
	dropAfter(t, database, "rheo_")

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
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	if !s.hasTransactions(t) {
		s = newReplicaSetProcess(t)
	}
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
