package guides

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"path"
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
	"github.com/rheo-go/rheo/store/sqlitestore/sqlitestoretest"
)

type shopService struct {
	txs                  rheo.Transactor[*sql.Tx]
	users, orders, mails *rheo.Stream
}

func (s *shopService) signUp(ctx context.Context, tx *sql.Tx, customer string) error {
	if _, err := tx.ExecContext(ctx, "INSERT INTO customers (name, needs_reminder) VALUES (?, TRUE)", customer); err != nil {
		return err
	}
	return s.users.ScheduleTx(ctx, s.txs.Tx(tx), rheo.ScheduledEvent{
		At:    time.Now().Add(72 * time.Hour),
		Name:  "reminder",
		Event: rheo.Event{Type: "reminder.due", Key: customer},
	})
}

func (s *shopService) confirmAddress(ctx context.Context, tx *sql.Tx, customer string) error {
	if _, err := tx.ExecContext(ctx, "UPDATE customers SET needs_reminder = FALSE WHERE name = ?", customer); err != nil {
		return err
	}
	_, err := s.users.CancelTx(ctx, s.txs.Tx(tx), customer, "reminder")
	return err
}

func (s *shopService) remindOnce(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ struct{}) error {
	result, err := tx.ExecContext(ctx, "UPDATE customers SET needs_reminder = FALSE WHERE name = ? AND needs_reminder", d.Key)
	if err != nil {
		return err
	}
	changed, err := result.RowsAffected()
	if err != nil || changed == 0 {
		return err
	}
	return s.mails.AppendTx(ctx, s.txs.Tx(tx), rheo.Event{Type: "reminder.requested", Key: d.Key}.CausedBy(d.Event))
}

type Payment struct {
	Cents int `json:"cents"`
}

var (
	Paid           = rheo.NewType[Payment]("order.paid")
	DeadlinePassed = rheo.NewType[struct{}]("order.deadline_passed")
)

func (s *shopService) openOrder(ctx context.Context, tx *sql.Tx, orderID string) error {
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders (id, state) VALUES (?, 'open')", orderID); err != nil {
		return err
	}
	return s.orders.ScheduleTx(ctx, s.txs.Tx(tx), rheo.ScheduledEvent{
		At:    time.Now().Add(30 * time.Minute),
		Event: DeadlinePassed.New(orderID, struct{}{}),
	})
}

func (s *shopService) publishPayment(ctx context.Context, orderID string, payment Payment) error {
	_, err := s.orders.Append(ctx, Paid.New(orderID, payment))
	return err
}

func markPaid(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ Payment) error {
	_, err := tx.ExecContext(ctx, `UPDATE orders SET state = CASE state WHEN 'open' THEN 'paid' ELSE 'needs refund' END
		WHERE id = ? AND state IN ('open', 'expired')`, d.Key)
	return err
}

func markExpired(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ struct{}) error {
	_, err := tx.ExecContext(ctx, "UPDATE orders SET state = 'expired' WHERE id = ? AND state = 'open'", d.Key)
	return err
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
	return reports.Repeat(ctx, "nightly", rheo.Daily(2, 30, berlin), rheo.Event{Type: "report.due", Key: "nightly"})
}

func publishOnWorkdays(ctx context.Context, reports *rheo.Stream) error {
	workdays, err := cron.ParseStandard("CRON_TZ=Europe/Berlin 0 9 * * MON-FRI")
	if err != nil {
		return err
	}
	return reports.Repeat(ctx, "workdays", workdays, rheo.Event{Type: "report.due", Key: "workdays"})
}

// openShop returns a database with the tables of the examples, and a client with the streams.
func openShop(t *testing.T, streams ...string) (*sql.DB, *rheo.Client) {
	t.Helper()
	client, db := sqlitestoretest.New(t, "sqlite", streams...)
	_, err := db.ExecContext(t.Context(), "CREATE TABLE customers (name, needs_reminder); CREATE TABLE orders (id, state)")
	must(t, err)
	return db, client
}

func TestReminder(t *testing.T) {
	db, client := openShop(t, "users")
	users := client.Stream("users")
	s := &shopService{txs: rheo.NewTransactor(db, db.BeginTx, nil), users: users}
	for customer, end := range map[string]func(*sql.Tx) error{"alice": (*sql.Tx).Commit, "bob": (*sql.Tx).Rollback} {
		tx, err := db.BeginTx(t.Context(), nil)
		must(t, err)
		must(t, s.signUp(t.Context(), tx, customer))
		must(t, end(tx))
	}
	rheotest.Advance(t, client, time.Hour)
	expect(t, listIDs(t, users), "[]")

	rheotest.Advance(t, client, 72*time.Hour)
	reminder := rheotest.RequireAppended(t, users, rheo.Filter{Types: []string{"reminder.due"}})

	expect(t, reminder.Key, "alice")
}

func commit(t *testing.T, db *sql.DB, change func(*sql.Tx) error) {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	must(t, change(tx))
	must(t, tx.Commit())
}

// consumeAndReplay lets a group catch up as after a pause, and then handle everything again. It calls check after each of the two.
func consumeAndReplay(t *testing.T, group *rheo.Group, handler rheo.Handler, check func()) {
	t.Helper()
	rheotest.Consume(t, group, handler)
	check()
	_, err := group.Replay(t.Context(), rheo.Filter{Since: time.Unix(0, 0)})
	must(t, err)
	if len(rheotest.Consume(t, group, handler)) == 0 {
		t.Error("the replay has delivered nothing")
	}
	check()
}

func TestReminderWithAConsumerThatIsBehind(t *testing.T) {
	db, client := openShop(t, "users", "mails")
	ctx, users, mails := t.Context(), client.Stream("users"), client.Stream("mails")
	s := &shopService{txs: rheo.NewTransactor(db, db.BeginTx, nil), users: users, mails: mails}
	for _, customer := range []string{"early", "late", "never"} {
		commit(t, db, func(tx *sql.Tx) error { return s.signUp(ctx, tx, customer) })
	}
	commit(t, db, func(tx *sql.Tx) error { return s.confirmAddress(ctx, tx, "early") })
	rheotest.Advance(t, client, 72*time.Hour)
	commit(t, db, func(tx *sql.Tx) error { return s.confirmAddress(ctx, tx, "late") })
	expect(t, len(listIDs(t, users)), "2")

	handler := rheo.HandleJSON(rheo.InTx(s.txs, s.remindOnce))
	consumeAndReplay(t, newGroup(t, users, "reminders"), handler, func() {
		expect(t, rheotest.RequireAppended(t, mails, rheo.Filter{}).Key, "never")
	})
}

func TestPaymentTimeoutWithAConsumerThatIsBehind(t *testing.T) {
	db, client := openShop(t, "orders")
	ctx, orders := t.Context(), client.Stream("orders")
	s := &shopService{txs: rheo.NewTransactor(db, db.BeginTx, nil), orders: orders}
	handlers := []rheo.TypeHandler{
		Paid.Handle(rheo.InTx(s.txs, markPaid)),
		DeadlinePassed.Handle(rheo.InTx(s.txs, markExpired)),
	}
	checkout, err := s.orders.EnsureGroup(ctx, "checkout", &rheo.GroupConfig{
		Filter:      rheo.FilterFor(handlers...),
		Revision:    1,
		Ordering:    rheo.OrderingKey,
		StrictOrder: true, // so that a deadline never overtakes a payment whose handler fails
	})
	must(t, err)
	handler := rheo.Route(handlers...)

	for _, id := range []string{"in time", "late", "never"} {
		commit(t, db, func(tx *sql.Tx) error { return s.openOrder(ctx, tx, id) })
	}
	must(t, s.publishPayment(ctx, "in time", Payment{Cents: 1}))
	rheotest.Advance(t, client, 30*time.Minute)
	must(t, s.publishPayment(ctx, "late", Payment{Cents: 1}))

	hasFailed := false
	failOnce := func(ctx context.Context, d *rheo.Delivery) error { // the deadline must wait for the retry
		if d.Key == "in time" && !hasFailed {
			hasFailed = true
			return rheo.RetryAfter(50*time.Millisecond, errors.New("the database is busy"))
		}
		return handler(ctx, d)
	}
	consumeAndReplay(t, checkout, failOnce, func() {
		var states string
		must(t, db.QueryRowContext(ctx, "SELECT group_concat(id || ': ' || state, ', ') FROM (SELECT * FROM orders ORDER BY id)").Scan(&states))
		expect(t, states, "in time: paid, late: needs refund, never: expired")
	})
}

func TestDebounceInAHandlerThatIsBehind(t *testing.T) {
	client := rheotest.New(t, "changes", "products")
	changes, products := client.Stream("changes"), client.Stream("products")
	must(t, appendPatiently(t.Context(), changes, rheo.Event{Key: "p-1"}, rheo.Event{Key: "p-1"}, rheo.Event{Key: "p-1"}))
	var settled []int
	handler := func(ctx context.Context, d *rheo.Delivery) error { return reindexSoon(ctx, products, d.Key) }
	consumeAndReplay(t, newGroup(t, changes, "search"), handler, func() {
		rheotest.Advance(t, client, 30*time.Second)
		settled = append(settled, len(listIDs(t, products)))
	})
	expect(t, settled, "[1 2]")
}

func TestReportsOfAPausedGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := rheotest.New(t, "reports").Stream("reports")
		writer := newGroup(t, reports, "writer")
		must(t, writer.Pause(t.Context(), "repair", time.Time{}))
		must(t, publishNightly(endAfter(t, 48*time.Hour), reports))
		must(t, writer.Resume(t.Context()))
		var dates []string
		handler := func(_ context.Context, d *rheo.Delivery) error {
			dates = append(dates, d.Timestamp.Format(time.DateOnly))
			return nil
		}
		consumeAndReplay(t, writer, handler, func() {
			expect(t, dates, "[2000-01-01 2000-01-02]")
			dates = nil
		})
	})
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
		listOccurrences := func(stream string) (occurrences []string) {
			for _, id := range listIDs(t, client.Stream(stream)) {
				occurrences = append(occurrences, path.Dir(id)) // without the hash of the key
			}
			return occurrences
		}
		expect(t, listOccurrences("nightly"), "[nightly/2000-03-25T01:30:00Z nightly/2000-03-26T01:30:00Z nightly/2000-03-27T00:30:00Z]")
		expect(t, listOccurrences("workdays"), "[workdays/2000-03-24T08:00:00Z workdays/2000-03-27T07:00:00Z]")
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
