package main

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"go.uber.org/goleak"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestMain(m *testing.M) {
	// Like most programs with GORM, this one never closes the database.
	goleak.VerifyTestMain(testservers.Main(m), goleak.IgnoreTopFunction("database/sql.(*DB).connectionOpener"))
}

// TestInvoices runs the program, and then handles its order in the other ways. A replay must change nothing.
func TestInvoices(t *testing.T) {
	url := testservers.Postgres(t).Database(t)
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	store := pgstore.New(pool, nil)
	defer store.Close()
	if err := store.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	orders := ensureStream(t, store, "orders")
	finishOrder(t, ensureGroup(t, orders, "billing"), func(ctx context.Context) error { return run(ctx, url) })

	db, err := gorm.Open(postgres.New(postgres.Config{Conn: stdlib.OpenDBFromPool(pool)}))
	if err != nil {
		t.Fatal(err)
	}
	sqlDB, err := db.DB()
	if err != nil {
		t.Fatal(err)
	}
	defer sqlDB.Close()
	if err := inbox.EnsureTable(t.Context(), sqlDB); err != nil {
		t.Fatal(err)
	}
	invoices, elsewhere := ensureStream(t, store, "invoices"), ensureStream(t, memstore.New(nil), "orders")
	if _, err := elsewhere.Append(t.Context(), rheo.Event{Payload: rheo.JSON(Order{ID: 1, Total: 12})}); err != nil {
		t.Fatal(err)
	}
	replayAndCheck := func(group *rheo.Group, consumer *rheo.Consumer) {
		t.Helper()
		if n, err := group.Replay(t.Context(), rheo.Filter{Since: time.Unix(0, 0)}); n != 1 || err != nil {
			t.Fatalf("%d events are replayed; %v", n, err)
		}
		finishOrder(t, group, consumer.Run)
		var written []Invoice
		if err := db.Raw("DELETE FROM invoices RETURNING *").Scan(&written).Error; err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(written, []Invoice{{OrderID: 1, Total: 12}}) {
			t.Errorf("group %s has written the invoices %+v", group.Name(), written)
		}
	}
	billing := orders.Group("billing")
	txs := newTransactor(db, sqlDB)
	replayAndCheck(billing, rheo.NewConsumer(billing, rheo.HandleJSON(rheo.InTx(txs, writeInvoice)), nil))
	for group, handler := range map[*rheo.Group]rheo.Handler{
		ensureGroup(t, orders, "sql"):      newSQLHandler(sqlDB),
		ensureGroup(t, orders, "pgx"):      newPgxHandler(pool, invoices),
		ensureGroup(t, elsewhere, "inbox"): newInboxHandler(db),
	} {
		finishOrder(t, group, rheo.NewConsumer(group, handler, nil).Run)
		replayAndCheck(group, rheo.NewConsumer(group, handler, nil))
	}
	batches := ensureGroup(t, orders, "batches")
	finishOrder(t, batches, rheo.NewBatchConsumer(batches, newBatchHandler(txs), nil).Run)
	replayAndCheck(batches, rheo.NewBatchConsumer(batches, newBatchHandler(txs), nil))

	if info, err := invoices.Info(t.Context()); err != nil || info.Events != 1 {
		t.Errorf("%d events of invoices, want 1; %v", info.Events, err)
	}
}

func ensureStream(t *testing.T, store rheo.Store, name string) *rheo.Stream {
	t.Helper()
	stream, err := rheo.New(store, nil).EnsureStream(t.Context(), name, nil)
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

func ensureGroup(t *testing.T, stream *rheo.Stream, name string) *rheo.Group {
	t.Helper()
	group, err := stream.EnsureGroup(t.Context(), name, nil)
	if err != nil {
		t.Fatal(err)
	}
	return group
}

// finishOrder runs a consumer until the group has finished the only order.
func finishOrder(t *testing.T, group *rheo.Group, run func(context.Context) error) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	await.Until(t, "the order is finished", func() bool {
		stream, err := group.Stream().Info(ctx)
		if err != nil {
			t.Fatal(err)
		}
		info, err := group.Info(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return stream.Events == 1 && info.Unfinished == 0
	})
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
