package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// HandleSessionTx returns a handler that runs handle in a transaction, and acknowledges the event in it. So what handle changes in your
// database happens exactly once, although an event can be delivered twice. Like [rheo.HandleJSON], it decodes the payload first. The ctx
// of handle has the session: pass it to the calls of the driver. The transaction runs on the primary and commits on a majority of the
// servers, even if your client has other options.
//
// To publish events that depend on the same commit, pass SessionTx(mongo.SessionFromContext(ctx)) to [rheo.Stream.AppendTx]. If handle
// returns an error, or if another consumer has got the event meanwhile, everything rolls back. If transactions collide, the driver
// calls handle again. A single MongoDB server has no transactions; then the handler fails with [rheo.ErrUnsupported].
func HandleSessionTx[T any](client *mongo.Client, handle func(ctx context.Context, d *rheo.Delivery, payload T) error) rheo.Handler {
	durable := options.Transaction().SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Majority()).SetWriteConcern(onMajorityDisks())
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		return client.UseSession(ctx, func(ctx context.Context) error {
			session := mongo.SessionFromContext(ctx)
			_, err := session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
				if err := handle(ctx, d, payload); err != nil {
					return nil, storekit.RefuseContinue(err)
				}
				return nil, rheo.AckTx(ctx, SessionTx(session), d)
			}, durable)
			return err
		})
	})
}
