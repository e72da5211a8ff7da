package guides

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata" // so that the test needs no files of the machine

	"github.com/robfig/cron/v3"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func signUp(ctx context.Context, tx *sql.Tx, users *rheo.Stream, customer string) error {
	if _, err := tx.ExecContext(ctx, "INSERT INTO customers (name) VALUES (?)", customer); err != nil {
		return err
	}
	return users.ScheduleTx(ctx, sqlitestore.SQLTx(tx), rheo.ScheduledEvent{
		At:    time.Now().Add(72 * time.Hour),
		Event: rheo.Event{Type: "reminder.due", Key: customer},
	})
}

func expireLater(ctx context.Context, orders *rheo.Stream, orderID string) error {
	_, err := orders.Schedule(ctx, rheo.ScheduledEvent{
		At:    time.Now().Add(30 * time.Minute),
		Name:  "expiry",
		Event: rheo.Event{Type: "order.expired", Key: orderID},
	})
	return err
}

func handlePayment(db *sql.DB, orders *rheo.Stream) rheo.Handler {
	return sqlitestore.HandleSQLTx(db, func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, order Order) error {
		inTime, err := orders.CancelTx(ctx, sqlitestore.SQLTx(tx), order.ID, "expiry")
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, "INSERT INTO payments (order_id, needs_refund) VALUES (?, ?)", order.ID, !inTime)
		return err
	})
}

func reindexSoon(ctx context.Context, products *rheo.Stream, productID string) error {
	_, err := products.Schedule(ctx, rheo.ScheduledEvent{
		At:    time.Now().Add(30 * time.Second),
		Name:  "reindex",
		Event: rheo.Event{Type: "product.settled", Key: productID},
	})
	return err
}

func publishNightly(ctx context.Context, reports *rheo.Stream) error {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		return err
	}
	return reports.Repeat(ctx, "nightly", rheo.Daily(2, 30, berlin), rheo.Event{Type: "report.due"})
}

func publishOnWorkdays(ctx context.Context, reports *rheo.Stream) error {
	workdays, err := cron.ParseStandard("CRON_TZ=Europe/Berlin 0 9 * * MON-FRI")
	if err != nil {
		return err
	}
	return reports.Repeat(ctx, "workdays", workdays, rheo.Event{Type: "report.due"})
}

// openShop returns a database with the tables of the examples, and a client with the streams.
func openShop(t *testing.T, streams ...string) (*sql.DB, *rheo.Client) {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=synchronous(OFF)")
	must(t, err)
	store := sqlitestore.New(db, nil)
	t.Cleanup(func() { _, _ = store.Close(), db.Close() })
	must(t, store.EnsureSchema(t.Context()))
	_, err = db.ExecContext(t.Context(), "CREATE TABLE customers (name); CREATE TABLE payments (order_id, needs_refund)")
	must(t, err)
	client := rheo.New(store, nil)
	for _, name := range streams {
		_, err := client.EnsureStream(t.Context(), name, nil)
		must(t, err)
	}
	return db, client
}

func TestReminder(t *testing.T) {
	db, client := openShop(t, "users")
	users := client.Stream("users")
	for customer, end := range map[string]func(*sql.Tx) error{"alice": (*sql.Tx).Commit, "bob": (*sql.Tx).Rollback} {
		tx, err := db.BeginTx(t.Context(), nil)
		must(t, err)
		must(t, signUp(t.Context(), tx, users, customer))
		must(t, end(tx))
	}
	rheotest.Advance(t, client, time.Hour)
	expect(t, listIDs(t, users), "[]")

	rheotest.Advance(t, client, 72*time.Hour)
	reminder := rheotest.RequireAppended(t, users, rheo.Filter{Types: []string{"reminder.due"}})

	expect(t, reminder.Key, "alice")
}

func TestTimeout(t *testing.T) {
	db, client := openShop(t, "orders", "payments")
	orders, payments := client.Stream("orders"), client.Stream("payments")
	for _, id := range []string{"o-1", "o-2"} {
		must(t, expireLater(t.Context(), orders, id))
	}
	for _, id := range []string{"o-1", "o-2"} { // the second payment is too late
		must(t, publishOrder(t.Context(), payments, Order{ID: id}))
		expect(t, rheotest.Consume(t, newGroup(t, payments, "shop"), handlePayment(db, orders)), "[acknowledge]")
		rheotest.Advance(t, client, 30*time.Minute)
	}
	expect(t, rheotest.RequireAppended(t, orders, rheo.Filter{}).Key, "o-2")
	var refunds string
	must(t, db.QueryRowContext(t.Context(), "SELECT group_concat(order_id) FROM payments WHERE needs_refund").Scan(&refunds))
	expect(t, refunds, "o-2")
}

func TestDebounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		products := rheotest.New(t, "products").Stream("products")
		search := newGroup(t, products, "search")
		for range 2 {
			for range 3 {
				must(t, reindexSoon(t.Context(), products, "p-1"))
				time.Sleep(20 * time.Second)
				expect(t, rheotest.Consume(t, search, finishEvent), "[]")
			}
			time.Sleep(10 * time.Second)
			expect(t, rheotest.Consume(t, search, finishEvent), "[acknowledge]")
		}
	})
}

func TestRecurringReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := rheotest.New(t, "nightly", "workdays")
		time.Sleep(time.Until(time.Date(2000, time.March, 24, 6, 0, 0, 0, time.UTC))) // summer time begins on Sunday, the 26th
		ctx := endAfter(t, 80*time.Hour)
		var processes sync.WaitGroup
		for range 3 {
			processes.Go(func() { expect(t, publishNightly(ctx, client.Stream("nightly")), "<nil>") })
			processes.Go(func() { expect(t, publishOnWorkdays(ctx, client.Stream("workdays")), "<nil>") })
		}
		processes.Wait()
		expect(t, listIDs(t, client.Stream("nightly")), "[nightly/2000-03-25T01:30:00Z nightly/2000-03-26T01:30:00Z nightly/2000-03-27T00:30:00Z]")
		expect(t, listIDs(t, client.Stream("workdays")), "[workdays/2000-03-24T08:00:00Z workdays/2000-03-27T07:00:00Z]")
	})
}

func TestCronWithoutAZone(t *testing.T) {
	for text, warns := range map[string]string{
		"0 9 * * *": "true", "CRON_TZ=Local 0 9 * * *": "true", "0 * * * MON": "true", "0 */2 * * *": "true", "@monthly": "true",
		"CRON_TZ=UTC 0 9 * * *": "false", "CRON_TZ=Asia/Kolkata 0 9 * * *": "false", "*/5 * * * *": "false", "@every 1h": "false",
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			client := rheo.New(memstore.New(nil), &rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
			reports, err := client.EnsureStream(t.Context(), "reports", nil)
			must(t, err)
			times, err := cron.ParseStandard(text)
			must(t, err)
			must(t, reports.Repeat(endAfter(t, time.Second), "report", times, rheo.Event{}))
			expect(t, fmt.Sprint(text, ": ", strings.Contains(log.String(), "no time zone")), text+": "+warns)
		})
	}
}

// The guide says what this library does with a time of day that is missing, or comes twice.
func TestCronAtChangesOfDaylightSavingTime(t *testing.T) {
	nightly, err := cron.ParseStandard("CRON_TZ=Europe/Berlin 30 2 * * *")
	must(t, err)
	expect(t, nightly.Next(time.Date(2030, time.March, 30, 12, 0, 0, 0, time.UTC)), "2030-04-01 00:30:00 +0000 UTC")
	first := nightly.Next(time.Date(2030, time.October, 26, 12, 0, 0, 0, time.UTC))
	expect(t, nightly.Next(first).Sub(first), "1h0m0s")
}
