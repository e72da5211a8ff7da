package sqlitetest_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// bundle is a store with a stream and a group, in a database that also has a table of its own.
type bundle struct {
	*testing.T
	*reader
	db *sql.DB
}

// eachSetting runs f as a parallel subtest for each way to open a database.
func eachSetting(t *testing.T, f func(*bundle)) {
	t.Helper()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			db := s.open(t, newPath(t))
			b := &bundle{T: t, reader: createReader(t, db, rheo.GroupConfig{}), db: db}
			_, err := db.ExecContext(t.Context(), "CREATE TABLE invoices (id TEXT PRIMARY KEY)")
			b.noError(err)
			f(b)
		})
	}
}

func (b *bundle) noError(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bundle) begin() *sql.Tx {
	b.Helper()
	tx, err := b.db.BeginTx(b.Context(), nil)
	b.noError(err)
	b.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func (b *bundle) expectEvents(want int64) {
	b.Helper()
	info, err := b.stream.Info(b.Context())
	b.noError(err)
	if info.Events != want {
		b.Errorf("the log has %d events, want %d", info.Events, want)
	}
}

// inTx returns the store with its calls in the transaction.
func (b *bundle) inTx(tx *sql.Tx) rheo.Store {
	b.Helper()
	bound, err := sqlitestore.SQLTx(tx).Bind(b.store)
	b.noError(err)
	return bound
}

// appendIn appends events to partition 0 and returns their sequences.
func (b *bundle) appendIn(s rheo.Store, ids ...string) (sequences []int64, duplicates int) {
	b.Helper()
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = newEvent(id)
	}
	stored, duplicates, err := s.Append(b.Context(), store.AppendRequest{Stream: b.stream.Name()}, events)
	b.noError(err)
	for i := range stored {
		sequences = append(sequences, stored[i].Sequence)
	}
	return sequences, duplicates
}

func TestAppendTx(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		ctx := b.Context()
		for _, commit := range []bool{true, false} {
			before, err := b.stream.Info(ctx)
			b.noError(err)
			tx := b.begin()
			id := "rolled-back"
			if commit {
				id = "committed"
			}
			_, err = tx.ExecContext(ctx, "INSERT INTO invoices VALUES (?)", id)
			b.noError(err)
			first, _ := b.appendIn(b.inTx(tx), id+"-1", id+"-2")
			b.expectEvents(before.Events)
			again, duplicates := b.appendIn(b.inTx(tx), id+"-2", id+"-3", id+"-3")
			if first[1] != again[0] || again[1] != again[0]+1 || again[2] != again[1] || duplicates != 2 {
				b.Errorf("got the sequences %v, then %v with %d duplicates", first, again, duplicates)
			}
			if !commit {
				b.noError(tx.Rollback())
				b.expectEvents(before.Events)
				continue
			}
			b.noError(tx.Commit())
			b.expectEvents(before.Events + 3)
		}
		if next, _ := b.appendIn(b.store, "afterwards"); next[0] != 4 {
			b.Errorf("the next sequence is %d, want 4", next[0])
		}
	})
}

func TestRefusedAppendTx(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		ctx := b.Context()
		b.appendIn(b.store, "1")
		tx := b.begin()
		request := store.AppendRequest{Stream: b.stream.Name(), Expected: map[int]int64{0: 0}}
		_, _, err := b.inTx(tx).Append(ctx, request, []rheo.Event{newEvent("2")})
		if !errors.Is(err, rheo.ErrConflict) {
			b.Errorf("got %v, want ErrConflict", err)
		}
		err = b.stream.AppendTx(ctx, sqlitestore.SQLTx(tx), rheo.Event{ID: "3", Payload: []byte("not json")})
		if !errors.Is(err, rheo.ErrInvalid) {
			b.Errorf("got %v, want ErrInvalid", err)
		}
		err = rheo.New(b.store, nil).Stream("nowhere").AppendTx(ctx, sqlitestore.SQLTx(tx), newEvent("4"))
		if !errors.Is(err, rheo.ErrNotFound) {
			b.Errorf("got %v, want ErrNotFound", err)
		}
		_, err = tx.ExecContext(ctx, "INSERT INTO invoices VALUES ('still usable')")
		b.noError(err)
		b.noError(tx.Commit())
		b.expectEvents(1)
	})
}

// TestConflictInTx appends events whose IDs have other content in the log, or in the transaction itself.
func TestConflictInTx(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		b.appendIn(b.store, "in the log")
		tx := b.begin()
		b.appendIn(b.inTx(tx), "in the transaction")
		for _, id := range []string{"in the log", "in the transaction"} {
			other := newEvent(id)
			other.Payload = []byte(`{"total":13}`)
			request, events := store.AppendRequest{Stream: b.stream.Name()}, []rheo.Event{newEvent("before"), other, newEvent("after")}
			_, _, err := b.inTx(tx).Append(b.Context(), request, events)
			expectError(b.T, id, err, rheo.ErrConflict, "payload")
		}
		if _, duplicates := b.appendIn(b.inTx(tx), "in the log", "in the transaction", "new"); duplicates != 2 {
			b.Errorf("%d duplicates, want 2", duplicates)
		}
		b.noError(tx.Commit())
		b.expectEvents(3)
	})
}

// TestWrongTx passes transactions that do not belong to the store.
func TestWrongTx(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r := createReader(t, s.open(t, newPath(t)), rheo.GroupConfig{})
			otherDB := s.open(t, newPath(t))
			other := createReader(t, otherDB, rheo.GroupConfig{})
			tx, err := otherDB.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			appendTx := func(r *reader, tx *sql.Tx) error {
				return r.stream.AppendTx(t.Context(), sqlitestore.SQLTx(tx), newEvent("1"))
			}
			expectError(t, "another database", appendTx(r, tx), rheo.ErrInvalid, "rheo.db")
			expectError(t, "no transaction", appendTx(r, nil), rheo.ErrInvalid, "nil")
			err = r.stream.AppendTx(t.Context(), sqlitestore.SQLTx(otherDB), newEvent("1"))
			expectError(t, "a database", err, rheo.ErrInvalid, "pass what Begin has returned")
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			expectError(t, "a transaction that has ended", appendTx(other, tx), rheo.ErrInvalid, "has ended")
			inMemory := rheo.New(memstore.New(nil), nil).Stream("orders")
			err = inMemory.AppendTx(t.Context(), sqlitestore.SQLTx(tx), newEvent("1"))
			expectError(t, "another store", err, rheo.ErrUnsupported, "memstore")
			if places := readLog(t, other); len(places) != 0 {
				t.Errorf("the other database has events: %v", places)
			}
		})
	}
}

// countingTx counts the writes that find the database locked.
type countingTx struct {
	*sql.Tx
	failures int
}

func (tx *countingTx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	result, err := tx.Tx.ExecContext(ctx, query, args...)
	if err != nil && strings.Contains(err.Error(), "locked") {
		tx.failures++
	}
	return result, err
}

// TestAppendTxAfterRead appends in a transaction that did not begin as a writer.
func TestAppendTxAfterRead(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		if s.journal != "WAL" {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r, path := newShared(t, s)
			deferred, err := sql.Open(s.driver, "file:"+path)
			if err != nil {
				t.Fatal(err)
			}
			defer deferred.Close()
			tx, err := deferred.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback() //nolint:errcheck // the transaction has failed
			var n int
			if err := tx.QueryRowContext(t.Context(), "SELECT count(*) FROM rheo_events").Scan(&n); err != nil {
				t.Fatal(err)
			}
			if _, err := r.stream.Append(t.Context(), newEvent("1")); err != nil {
				t.Fatal(err)
			}
			counted := &countingTx{Tx: tx}
			err = r.stream.AppendTx(t.Context(), sqlitestore.SQLTx(counted), newEvent("2"))
			expectError(t, "a transaction that has read", err, rheo.ErrUnavailable, "roll back")
			if counted.failures != 1 {
				t.Errorf("it has tried %d times for a lock that it can never get, want once", counted.failures)
			}
		})
	}
}

func TestSettleInTx(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		ctx := b.Context()
		b.appendIn(b.store, "1", "2")
		deliveries, err := b.fetch(ctx, 2)
		b.noError(err)

		tx := b.begin()
		results, err := settleIn(ctx, b.inTx(tx), store.Acknowledge, deliveries[0])
		b.noError(errors.Join(err, results[0]))
		b.noError(tx.Rollback())
		_, err = b.settle(ctx, store.Release, deliveries[1])
		b.noError(err)

		tx = b.begin()
		_, err = tx.ExecContext(ctx, "INSERT INTO invoices VALUES ('1')")
		b.noError(err)
		results, err = settleIn(ctx, b.inTx(tx), store.Acknowledge, deliveries...)
		b.noError(errors.Join(err, results[0]))
		if !errors.Is(results[1], rheo.ErrStaleLease) {
			b.Errorf("the released lease: got %v, want ErrStaleLease", results[1])
		}
		b.noError(tx.Commit())
		if err := b.ack(ctx, deliveries[0]); !errors.Is(err, rheo.ErrStaleLease) {
			b.Errorf("settled twice: got %v, want ErrStaleLease", err)
		}
		deliveries, err = b.fetch(ctx, 9)
		b.noError(err)
		if len(deliveries) != 1 || deliveries[0].ID != "2" {
			b.Errorf("got %d deliveries, want only event 2", len(deliveries))
		}
	})
}

// TestOneConnection uses a database in memory, whose pool has only one connection.
func TestOneConnection(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	for _, driver := range []string{"sqlite3", "sqlite"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			db, err := sql.Open(driver, ":memory:")
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			db.SetMaxOpenConns(1)
			r := createReader(t, db, rheo.GroupConfig{})
			ctx := t.Context()
			other := newReader(newStore(t, db, nil)) // its first call is in a transaction
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := other.stream.AppendTx(ctx, sqlitestore.SQLTx(tx), newEvent("1")); err != nil {
				t.Fatal(err)
			}
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			hints, stop := r.store.Notify(r.stream.Name())
			defer stop()
			if _, err := r.stream.Append(ctx, newEvent("2")); err != nil {
				t.Fatal(err)
			}
			<-hints
			deliveries, err := r.fetch(ctx, 9)
			if err != nil || len(deliveries) != 2 {
				t.Fatalf("got %d deliveries and %v, want 2", len(deliveries), err)
			}
		})
	}
}

func TestAckTxWithSettings(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		ctx := b.Context()
		for _, pragma := range []string{"query_only", "count_changes", "defer_foreign_keys", "reverse_unordered_selects"} {
			b.appendIn(b.store, pragma)
			deliveries, err := b.fetch(ctx, 1)
			b.noError(err)
			tx := b.begin()
			_, err = tx.ExecContext(ctx, "PRAGMA "+pragma+" = ON")
			b.noError(err)
			results, ackErr := settleIn(ctx, b.inTx(tx), store.Acknowledge, deliveries...)
			ackErr = errors.Join(append(results, ackErr)...)
			_, err = tx.ExecContext(ctx, "PRAGMA "+pragma+" = OFF")
			b.noError(errors.Join(err, tx.Commit()))
			isFinished := errors.Is(b.ack(ctx, deliveries...), rheo.ErrStaleLease)
			if isFinished != (ackErr == nil) {
				b.Errorf("with %s, AckTx has returned %v; the event is finished: %v", pragma, ackErr, isFinished)
			}
		}
	})
}
