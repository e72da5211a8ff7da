package mongostore_test

import (
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestHandleSessionTx checks that the effect, a new event and the acknowledgement commit together, on a majority of the servers, although
// the client prefers secondaries and waits for only one server.
func TestHandleSessionTx(t *testing.T) {
	t.Parallel()
	s := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) {
		o.SetReadPreference(readpref.SecondaryPreferred()).SetWriteConcern(writeconcern.W1())
	}, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.create(t, "next", 1)
	s.append(t, "s", eventsFor(0, "a")...)
	d := s.receive(t, "s", 1)[0]
	errDeclined := errors.New("the card was declined")
	result := errDeclined
	handler := mongostore.HandleSessionTx(s.database.Client(), func(ctx context.Context, d *rheo.Delivery, _ *Order) error {
		_, err := s.collection("invoices").InsertOne(ctx, bson.M{"event": d.ID})
		tx := mongostore.SessionTx(mongo.SessionFromContext(ctx))
		return errors.Join(err, s.client.Stream("next").AppendTx(ctx, tx, rheo.Event{ID: "billed"}), result)
	})

	expectError(t, handler(t.Context(), d), errDeclined, "")
	s.expectDocuments(t, "invoices", bson.M{}, 0)
	s.expectLog(t, "next", 0)
	s.expectLag(t, "s", 1)

	result = nil
	var concerns []string
	s.proxy.watchRequests(func(command string, body bson.Raw) {
		if command == "commitTransaction" {
			w, _ := body.Lookup("writeConcern", "w").StringValueOK()
			concerns = append(concerns, w)
		}
	})
	if err := handler(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	s.proxy.watchRequests(nil)
	expectIDs(t, "write concerns of commits", concerns, []string{"majority"})
	s.expectDocuments(t, "invoices", bson.M{}, 1)
	s.expectLog(t, "next", 0, "billed")
	s.expectLag(t, "s", 0)
}
