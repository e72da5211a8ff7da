package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// HandleSessionTx returns a handler that runs handle in a transaction and acknowledges the event in the same
// transaction, so that its writes take effect exactly once even if the event is redelivered. Like
// [rheo.HandleJSON], it decodes the payload first.
//
// The context passed to handle carries the session, so use it for all driver calls. To publish events in the same
// commit, pass SessionTx(mongo.SessionFromContext(ctx)) to [rheo.Stream.AppendTx]. The transaction runs on the
// primary with majority write concern, regardless of your client's options.
//
// Everything rolls back if handle returns an error or another consumer has taken over the event. After a write
// conflict, the driver calls handle again. On a standalone server, which does not support transactions, the handler
// fails with [rheo.ErrUnsupported].
func HandleSessionTx[T any](client *mongo.Client, handle func(ctx context.Context, d *rheo.Delivery, payload T) error) rheo.Handler {
	durable := options.Transaction().SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Majority()).SetWriteConcern(onMajorityDisks())
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		return client.UseSession(ctx, func(ctx context.Context) error {
			session := mongo.SessionFromContext(ctx)
			_, err := session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
				return nil, handleAndAck(ctx, session, d, func() error { return handle(ctx, d, payload) })
			}, durable)
			return err
		})
	})
}

func handleAndAck(ctx context.Context, session *mongo.Session, d *rheo.Delivery, handle func() error) error {
	if err := handle(); err != nil {
		return storeparts.RefuseContinue(err)
	}
	err := rheo.AckTx(ctx, SessionTx(session), d)
	if err != nil && !session.TransactionRunning() {
		return storeparts.ExplainEndedTx(err)
	}
	return err
}
