package programtest_test

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

func init() { programs = append(programs, mongoPrograms...) }

var mongoPrograms = []program{
	{
		name: "a session publishes in its transaction", on: only(onMongo), notices: exactlyOnce,
		group: rheo.GroupConfig{Ordering: rheo.OrderingKey, Revision: 1},
		place: placeInSession,
		handler: func(p *process) rheo.Handler {
			return mongostore.HandleSessionTx(p.mongo.Client(), func(ctx context.Context, _ *rheo.Delivery, o order) error {
				if err := billInSession(ctx, p, o); err != nil {
					return err
				}
				return p.notices.AppendTx(ctx, mongostore.SessionTx(mongo.SessionFromContext(ctx)), notice(o))
			})
		},
	},
	{
		name: "a session reports progress with Append", on: only(onMongo), notices: atLeastOnce,
		handler: func(p *process) rheo.Handler {
			return mongostore.HandleSessionTx(p.mongo.Client(), func(ctx context.Context, _ *rheo.Delivery, o order) error {
				if _, err := p.notices.Append(ctx, notice(o)); err != nil {
					return err
				}
				return billInSession(ctx, p, o)
			})
		},
	},
	{
		name: "a request publishes in a session and shows the state", on: only(onMongo),
		place: func(ctx context.Context, p *process, o order) error {
			event := placed.New(o.Customer, o)
			event.ID = o.ID
			if err := publishInSession(ctx, p, event); err != nil {
				return err
			}
			_, err := p.group.StateOf(ctx, event)
			return err
		},
		handler: func(p *process) rheo.Handler {
			return mongostore.HandleSessionTx(p.mongo.Client(), func(ctx context.Context, _ *rheo.Delivery, o order) error {
				return billInSession(ctx, p, o)
			})
		},
	},
	{
		name: "WithTransaction calls AckTx", on: only(onMongo),
		place: placeInSession,
		handler: func(p *process) rheo.Handler {
			return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, o order) error {
				session, err := p.mongo.Client().StartSession()
				if err != nil {
					return err
				}
				defer session.EndSession(ctx)
				_, err = session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
					if err := billInSession(ctx, p, o); err != nil {
						return nil, err
					}
					return nil, rheo.AckTx(ctx, mongostore.SessionTx(session), d)
				})
				return err
			})
		},
	},
}

func placeInSession(ctx context.Context, p *process, o order) error {
	return publishInSession(ctx, p, placed.New(o.Customer, o))
}

func publishInSession(ctx context.Context, p *process, event rheo.Event) error {
	return p.mongo.Client().UseSession(ctx, func(ctx context.Context) error {
		session := mongo.SessionFromContext(ctx)
		_, err := session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
			return nil, p.orders.AppendTx(ctx, mongostore.SessionTx(session), event)
		})
		return err
	})
}

// billInSession is like library.bill, for the session in ctx.
func billInSession(ctx context.Context, p *process, o order) error {
	if _, err := p.mongo.Collection("invoices").InsertOne(ctx, o); err != nil {
		return err
	}
	if err := p.onReserve(ctx, nil); err != nil {
		return err
	}
	return p.charge(ctx)
}
