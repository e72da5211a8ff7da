package txtest_test

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

var errTest = errors.New("the test wants a rollback")

// eachDriver yields a database of PostgreSQL and one of MySQL, with each of their drivers.
func eachDriver(t *testing.T) iter.Seq2[*database, driver] {
	t.Helper()
	databases := []*database{newDatabase(t), newMySQLDatabase(t)}
	return func(yield func(*database, driver) bool) {
		for _, d := range databases {
			for _, driver := range d.drivers {
				if !yield(d, driver) {
					return
				}
			}
		}
	}
}

// eachLibrary runs f as a subtest for each library over each driver.
func eachLibrary(t *testing.T, f func(t *testing.T, d *database, run inTx)) {
	t.Helper()
	for d, driver := range eachDriver(t) {
		for _, l := range libraries {
			t.Run(l.name+" over "+driver.name, func(t *testing.T) {
				t.Parallel()
				f(t, d, l.open(t, d.dialect, driver.openForTest(t, d.url)))
			})
		}
	}
}

// oddText has what some libraries and drivers replace in a statement.
const oddText = "? $1 :name @p ?? ::text \\ ' \" 😀 é"

// TestAppendTx appends events in transactions, and compares what the stream has afterwards.
func TestAppendTx(t *testing.T) {
	t.Parallel()
	eachLibrary(t, func(t *testing.T, d *database, run inTx) {
		t.Helper()
		stream, _ := d.newGroup(t)
		payload := `{"big":123456789012345678901234,"one":1.0,"control":"\u0001","text":` + string(rheo.JSON(oddText)) + `}`
		odd := rheo.Event{
			ID: "odd " + oddText, Key: oddText, Type: oddText,
			Metadata: map[string]string{oddText: oddText}, Payload: json.RawMessage(payload),
		}
		err := run(t.Context(), func(tx rheo.Tx, write func(effect) error) error {
			if err := stream.AppendTx(t.Context(), tx, odd, rheo.Event{ID: "null"}); err != nil {
				return err
			}
			if ids := readIDs(t, stream); len(ids) > 0 {
				t.Errorf("before the commit, others see %q", ids)
			}
			return write(effect{Test: t.Name(), ID: "committed"})
		})
		must(t, err)
		err = run(t.Context(), func(tx rheo.Tx, write func(effect) error) error {
			err := stream.AppendTx(t.Context(), tx, rheo.Event{ID: "never"})
			return errors.Join(err, write(effect{Test: t.Name(), ID: "never"}), errTest)
		})
		if err == nil || err.Error() != errTest.Error() {
			t.Errorf("rollback: %v", err)
		}
		if n := d.countEffects(t); n != 1 {
			t.Errorf("%d effects, want 1", n)
		}
		events, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{}, nil))
		must(t, err)
		if len(events) != 2 {
			t.Fatalf("%d events, want 2", len(events))
		}
		for _, got := range events {
			isSame := got.Key == odd.Key && got.Type == odd.Type && maps.Equal(got.Metadata, odd.Metadata)
			if got.ID == odd.ID && !(isSame && isSameJSON(t, got.Payload, odd.Payload)) {
				t.Errorf("appended %+v, got %+v with payload %s", odd, got, got.Payload)
			}
		}
	})
}

// isSameJSON compares numbers digit by digit.
func isSameJSON(t *testing.T, a, b []byte) bool {
	t.Helper()
	var values [2]any
	for i, text := range [][]byte{a, b} {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		must(t, decoder.Decode(&values[i]))
	}
	return reflect.DeepEqual(values[0], values[1])
}

// TestAckTx handles events with handlers that fail after AckTx the first time. Each event must have its effect once, and publish
// one event.
func TestAckTx(t *testing.T) {
	t.Parallel()
	eachLibrary(t, func(t *testing.T, d *database, run inTx) {
		t.Helper()
		orders, billing := d.newGroup(t)
		invoices, _ := d.newGroup(t)
		_, err := orders.Append(t.Context(), newEvents(5)...)
		must(t, err)
		consume(t, billing, func(ctx context.Context, delivery *rheo.Delivery) error {
			return run(ctx, func(tx rheo.Tx, write func(effect) error) error {
				err := errors.Join(write(effect{Test: t.Name(), ID: delivery.ID}), invoices.AppendTx(ctx, tx, rheo.Event{}))
				err = errors.Join(err, rheo.AckTx(ctx, tx, delivery))
				if err == nil && delivery.Attempt == 1 {
					return errTest
				}
				return err
			})
		})
		d.checkEffects(t, invoices, 5)
	})
}

func handleInSQLTx[T any](db *sql.DB, handle func(context.Context, *sql.Tx, *rheo.Delivery, T) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), handle))
}

func handleInPgxTx[T any](pool *pgxpool.Pool, handle func(context.Context, pgx.Tx, *rheo.Delivery, T) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(pool), handle))
}

// TestInTxWithEachDriver is like TestAckTx, for the handler that begins and commits the transaction.
func TestInTxWithEachDriver(t *testing.T) {
	t.Parallel()
	d := newDatabase(t)
	for _, driver := range drivers {
		t.Run(driver.name, func(t *testing.T) {
			t.Parallel()
			orders, billing := d.newGroup(t)
			invoices, _ := d.newGroup(t)
			_, err := orders.Append(t.Context(), newEvents(5)...)
			must(t, err)
			db := driver.openForTest(t, d.url)
			consume(t, billing, handleInSQLTx(db, func(ctx context.Context, tx *sql.Tx, delivery *rheo.Delivery, number int) error {
				_, err := tx.ExecContext(ctx, insertEffect, t.Name(), fmt.Sprint(number))
				err = errors.Join(err, invoices.AppendTx(ctx, pgstore.SQLTx(tx), rheo.Event{}))
				if err == nil && delivery.Attempt == 1 {
					return errTest
				}
				return err
			}))
			d.checkEffects(t, invoices, 5)
		})
	}
}

// newEvents returns n events whose payload is their number.
func newEvents(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("e", i), Payload: rheo.JSON(i)}
	}
	return events
}

// TestNestedTransactions undoes a nested transaction of GORM, which is a savepoint.
func TestNestedTransactions(t *testing.T) {
	t.Parallel()
	for d, driver := range eachDriver(t) {
		for _, prepare := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, PrepareStmt %t", driver.name, prepare), func(t *testing.T) {
				t.Parallel()
				db := d.openGORM(t, driver.openForTest(t, d.url), gorm.Config{PrepareStmt: prepare})
				orders, billing := d.newGroup(t)
				invoices, _ := d.newGroup(t)
				_, err := orders.Append(t.Context(), newEvents(1)...)
				must(t, err)
				consume(t, billing, func(ctx context.Context, delivery *rheo.Delivery) error {
					return db.WithContext(ctx).Transaction(func(outer *gorm.DB) error {
						nested := func(id string, result error) error {
							return outer.Transaction(func(tx *gorm.DB) error {
								bound := d.bindTx(tx.Statement.ConnPool)
								return errors.Join(invoices.AppendTx(ctx, bound, rheo.Event{ID: id}), rheo.AckTx(ctx, bound, delivery), result)
							})
						}
						if err := nested("undone", errTest); err == nil || err.Error() != errTest.Error() {
							t.Errorf("the nested transaction: %v", err)
						}
						return nested("kept", nil)
					})
				})
				if ids := readIDs(t, invoices); len(ids) != 1 || ids[0] != "kept" {
					t.Errorf("published %q", ids)
				}
			})
		}
	}
}
