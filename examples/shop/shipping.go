package main

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// A fan-in: an order ships when it is paid and packed. The two steps run in parallel, and either can be the last.
const (
	stepPaid   = "paid"
	stepPacked = "packed"

	stepsToShip = 2
)

// publishPacked records that the warehouse has packed an order.
func (s *shop) publishPacked(ctx context.Context, order OrderName) error {
	packed := StepDone.New(order.key(), Step{OrderName: order, Name: stepPacked})
	_, err := s.orders.Append(ctx, order.label(packed, "packed"))
	return err
}

func (s *shop) addShipping(ctx context.Context) error {
	handler := StepDone.Handle(rheo.InTx(s.txs, s.joinSteps))
	shipping, err := s.orders.EnsureGroup(ctx, "shipping", &rheo.GroupConfig{
		Filter:   rheo.FilterFor(handler),
		Ordering: rheo.OrderingKey, // or both steps could be handled at once, and each would count only itself
		Revision: 1,
	})
	if err != nil {
		return err
	}
	s.addConsumer(shipping, rheo.Route(handler), databaseHandlers)
	return nil
}

func (s *shop) joinSteps(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, step Step) error {
	inserted, err := tx.Exec(ctx, "INSERT INTO steps (tenant, id, step) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", step.Tenant, step.ID, step.Name)
	if err != nil || inserted.RowsAffected() == 0 {
		return err
	}
	var steps int
	err = tx.QueryRow(ctx, "SELECT count(*) FROM steps WHERE tenant = $1 AND id = $2", step.Tenant, step.ID).Scan(&steps)
	if err != nil || steps != stepsToShip {
		return err
	}
	_, err = s.decideOrder(ctx, tx, d, step.OrderName, "UPDATE orders SET state = 'shipped' WHERE tenant = $1 AND id = $2 RETURNING state")
	return err
}
