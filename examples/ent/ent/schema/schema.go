// Package schema describes the example's tables to ent, which generates the parent package from it.
package schema

import (
	"entgo.io/ent"
	"entgo.io/ent/schema/field"
)

// Order is a row of the orders table.
type Order struct{ ent.Schema }

// Fields implements [ent.Interface].
func (Order) Fields() []ent.Field {
	return []ent.Field{field.String("id"), field.Int("total")}
}

// Invoice is a row of the invoices table.
type Invoice struct{ ent.Schema }

// Fields implements [ent.Interface].
func (Invoice) Fields() []ent.Field {
	return []ent.Field{field.String("id").StorageKey("order_id"), field.Int("total")}
}
