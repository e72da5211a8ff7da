package guides

import (
	"context"
	"database/sql"
	"testing"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
)

func TestGORMTransactor(t *testing.T) {
	client, pool := pgstoretest.NewSQL(t, testservers.Postgres(t).Database(t), "orders", "invoices")
	db, err := gorm.Open(postgres.New(postgres.Config{Conn: pool}))
	must(t, err)
	must(t, db.AutoMigrate(&Order{}))

	begin := func(ctx context.Context, options *sql.TxOptions) (*gorm.DB, error) {
		tx := db.WithContext(ctx).Begin(options)
		return tx, tx.Error
	}
	txs := rheo.NewTransactor(pool, begin, func(tx *gorm.DB) rheo.SQLExecutor { return tx.Statement.ConnPool })

	t.Run("publish from a handler", func(t *testing.T) {
		invoices := client.Stream("invoices")
		bill := rheo.InTx(txs, func(ctx context.Context, tx *gorm.DB, d *rheo.Delivery, order Order) error {
			written := rheo.Event{ID: d.ID + "/invoice", Type: "invoice.written", Key: order.Customer}
			return invoices.AppendTx(ctx, txs.Tx(tx), written.CausedBy(d.Event))
		})
		placed := rheo.Event{ID: "o-1", Payload: rheo.JSON(Order{Customer: "alice"})}
		for range 2 {
			expect(t, rheotest.HandleIn(t, client, rheo.HandleJSON(bill), placed), "acknowledge")
		}
		expect(t, listIDs(t, invoices), "[o-1/invoice]")
	})

	t.Run("batch", func(t *testing.T) {
		handler := func(ctx context.Context, batch []*rheo.Delivery) error {
			var rows []Order
			for _, d := range batch {
				order, err := Placed.Decode(d.Event)
				if err != nil {
					return err
				}
				rows = append(rows, order)
			}
			return txs.Run(ctx, func(tx *gorm.DB) error { return tx.Save(&rows).Error }, batch...)
		}
		orders := client.Stream("orders")
		must(t, appendPatiently(t.Context(), orders, Placed.New("alice", Order{ID: "o-1"}), Placed.New("bob", Order{ID: "o-2"})))
		report := newGroup(t, orders, "report")
		_, err := rheo.NewBatchConsumer(report, handler, &rheo.ConsumerOptions{BatchSize: 2}).Drain(t.Context())
		must(t, err)
		expectProgress(t, report, "0 unfinished, 0 dead")
		var saved int64
		must(t, db.Model(&Order{}).Count(&saved).Error)
		expect(t, saved, "2")
	})
}
