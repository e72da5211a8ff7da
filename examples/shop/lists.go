package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// The order list is a read model. Its second version also says when each order was placed, which only the events know. To rebuild it without downtime:
//
//  1. Deploy with --lists v1,v2. The group list-v2 fills its table from the first event on, while requests read the old one.
//  2. Run: rheo wait orders list-v2. It must report no dead letters.
//  3. Deploy with --lists v2.
//  4. Run: rheo group delete orders list-v1

// orderList is one version of the list.
type orderList struct {
	table  string
	insert string // does nothing if the order is there, so that a replay does no harm
}

var listVersions = map[string]orderList{
	"v1": {"order_list_v1", "INSERT INTO order_list_v1 (tenant, id, cents) VALUES (@tenant, @id, @cents) ON CONFLICT DO NOTHING"},
	"v2": {"order_list_v2", "INSERT INTO order_list_v2 (tenant, id, cents, placed_at) VALUES (@tenant, @id, @cents, @time) ON CONFLICT DO NOTHING"},
}

// addLists adds a group for each version that this process keeps.
func (s *shop) addLists(ctx context.Context) error {
	for i, version := range s.lists {
		list, ok := listVersions[version]
		if !ok || slices.Contains(s.lists[:i], version) {
			return fmt.Errorf("the lists are %q; name v1, v2 or both", s.lists)
		}
		handlers := []rheo.TypeHandler{
			Placed.Handle(rheo.InTx(s.txs, list.addOrder)),
			Decided.Handle(rheo.InTx(s.txs, list.setState)),
		}
		group, err := s.orders.EnsureGroup(ctx, "list-"+version, &rheo.GroupConfig{
			Filter:      rheo.FilterFor(handlers...),
			Ordering:    rheo.OrderingKey,
			StrictOrder: true, // or an order's state would be lost if its first event became a dead letter
			Revision:    2,
		})
		if err != nil {
			return err
		}
		s.addConsumer(group, rheo.Route(handlers...), databaseHandlers)
		if i == 0 {
			s.list = group
		}
	}
	return nil
}

func (l orderList) addOrder(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, order Order) error {
	_, err := tx.Exec(ctx, l.insert, pgx.NamedArgs{"tenant": order.Tenant, "id": order.ID, "cents": order.Cents, "time": d.Timestamp})
	return err
}

func (l orderList) setState(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, decision Decision) error {
	_, err := tx.Exec(ctx, "UPDATE "+l.table+" SET state = $3 WHERE tenant = $1 AND id = $2", decision.Tenant, decision.ID, decision.State)
	return err
}

// readList returns the orders of a tenant as a JSON array.
func (s *shop) readList(ctx context.Context, tenant string) (orders json.RawMessage, err error) {
	table := listVersions[s.lists[0]].table
	err = s.pool.QueryRow(ctx, "SELECT coalesce(json_agg(l ORDER BY id), '[]') FROM "+table+" l WHERE tenant = $1", tenant).Scan(&orders)
	return orders, err
}
