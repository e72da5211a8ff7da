package main

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// The erasure of a tenant is itself an event, so it is retried until it succeeds, even after a crash. It runs twice, because a request or a
// handler that was under way at the first time can still write.

// secondErasure is longer than the default HandlerTimeout of 15 minutes.
const secondErasure = 20 * time.Minute

// tenantTables have the column tenant.
var tenantTables = []string{"orders", "steps", "invoices", "endpoints", "order_list_v1", "order_list_v2"}

// closeTenant refuses further requests of a tenant, and orders both erasures: all or nothing.
func (s *shop) closeTenant(ctx context.Context, tenant string) error {
	return s.txs.Run(ctx, func(tx pgx.Tx) error {
		inserted, err := tx.Exec(ctx, "INSERT INTO closed_tenants (tenant) VALUES ($1) ON CONFLICT DO NOTHING", tenant)
		if err != nil || inserted.RowsAffected() == 0 {
			return err
		}
		due := ErasureDue.New(tenant, struct{}{})
		if err := s.erasures.AppendTx(ctx, s.txs.Tx(tx), due); err != nil {
			return err
		}
		return s.erasures.ScheduleTx(ctx, s.txs.Tx(tx), rheo.ScheduledEvent{At: time.Now().Add(secondErasure), Event: due})
	})
}

func (s *shop) isClosed(ctx context.Context, tenant string) (isClosed bool, err error) {
	err = s.pool.QueryRow(ctx, "SELECT EXISTS (SELECT FROM closed_tenants WHERE tenant = $1)", tenant).Scan(&isClosed)
	return isClosed, err
}

func (s *shop) addEraser(ctx context.Context) error {
	eraser, err := s.erasures.EnsureGroup(ctx, "eraser", &rheo.GroupConfig{MaxAttempts: -1, Revision: 1})
	if err != nil {
		return err
	}
	s.addConsumer(eraser, rheo.Route(ErasureDue.Handle(s.eraseTenant)), 1)
	return nil
}

// eraseTenant goes through the streams in the order in which handlers pass events on. Derived events have inherited the tenant.
func (s *shop) eraseTenant(ctx context.Context, d *rheo.Delivery, _ struct{}) error {
	ofTenant := rheo.Filter{Where: []rheo.Condition{{Field: "metadata.tenant", Op: "=", Value: d.Key}}}
	for _, stream := range []*rheo.Stream{s.orders, s.receipts, s.webhooks} {
		if _, err := stream.Erase(ctx, ofTenant); err != nil {
			return err
		}
	}
	for _, table := range tenantTables {
		if _, err := s.pool.Exec(ctx, "DELETE FROM "+table+" WHERE tenant = $1", d.Key); err != nil {
			return err
		}
	}
	return nil
}
