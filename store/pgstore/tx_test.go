package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

func begin(tb testing.TB, pool *pgxpool.Pool) pgx.Tx {
	tb.Helper()
	tx, err := pool.Begin(tb.Context())
	if err != nil {
		tb.Fatal(err)
	}
	return tx
}

func commit(tb testing.TB, tx pgx.Tx) {
	tb.Helper()
	if err := tx.Commit(tb.Context()); err != nil {
		tb.Fatal(err)
	}
}

// appendTx appends an event for each ID to a partition of "orders", in the transaction.
func (d *database) appendTx(ctx context.Context, tx pgx.Tx, partition int, ids ...string) error {
	bound, err := pgstore.PgxTx(tx).Bind(d.store)
	if err != nil {
		return err
	}
	events := eventsWithIDs(ids...)
	for i := range events {
		events[i].Stream, events[i].Partition, events[i].Timestamp = "orders", partition, time.Now()
	}
	_, _, err = bound.Append(ctx, store.AppendRequest{Stream: "orders"}, events)
	return err
}

func (d *database) mustAppendTx(tb testing.TB, tx pgx.Tx, partition int, ids ...string) {
	tb.Helper()
	if err := d.appendTx(tb.Context(), tx, partition, ids...); err != nil {
		tb.Fatal(err)
	}
}

func TestEventsOfATransactionAppearWithItsCommit(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 2, "g")
	open, rolledBack, committed := begin(t, d.pool), begin(t, d.pool), begin(t, d.pool)
	d.mustAppendTx(t, open, 0, "open")
	d.mustAppendTx(t, rolledBack, 0, "never")
	d.mustAppendTx(t, committed, 0, "c", "a", "b", "a")
	d.mustAppendTx(t, committed, 1, "other")
	checkIDs(t, "before any commit", d.ids(t, "orders", 0))
	if err := rolledBack.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := orders.AppendTo(t.Context(), 0, eventsWithIDs("b")...); err != nil {
		t.Fatal(err)
	}
	commit(t, committed)
	checkIDs(t, "after a commit", d.ids(t, "orders", 0), "b", "c", "a")
	deliveries, err := d.fetch(t.Context(), "orders", "g", 10, time.Minute)
	if err != nil || len(deliveries) != 4 {
		t.Fatalf("fetched %d events, %v; want 4", len(deliveries), err)
	}
	commit(t, open)
	if deliveries, err = d.fetch(t.Context(), "orders", "g", 10, time.Minute); err != nil || len(deliveries) != 1 || deliveries[0].ID != "open" {
		t.Fatalf("fetched %v, %v", deliveries, err)
	}
	if deliveries[0].Metadata["n"] != "open" || deliveries[0].Sequence != 4 {
		t.Errorf("fetched %+v", deliveries[0].Event)
	}
}

// After a commit, the first call that reads the stream gives the events their sequences.
func TestEachCallFindsPendingEvents(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	ctx := t.Context()
	calls := map[string]func(s *rheo.Stream) (int, error){
		"stream": func(s *rheo.Stream) (int, error) {
			info, err := s.Info(ctx)
			return int(info.Events), err
		},
		"streams": func(s *rheo.Stream) (int, error) {
			infos, err := d.Streams(ctx)
			for i := range infos {
				if infos[i].Name == s.Name() {
					return int(infos[i].Events), err
				}
			}
			return 0, err
		},
		"read": func(s *rheo.Stream) (int, error) {
			events, err := d.store.Read(ctx, store.ReadRequest{Stream: s.Name(), Limit: 9})
			return len(events), err
		},
		"query": func(s *rheo.Stream) (int, error) {
			events, err := rheo.Collect(s.Query(ctx, rheo.Filter{}, nil))
			return len(events), err
		},
		"query by time": func(s *rheo.Stream) (int, error) {
			events, err := rheo.Collect(s.Query(ctx, rheo.Filter{}, &rheo.QueryOptions{ByTime: true}))
			return len(events), err
		},
		"lag": func(s *rheo.Stream) (int, error) {
			lag, err := d.lag(ctx, s.Name(), "g")
			return int(lag), err
		},
		"fetch": func(s *rheo.Stream) (int, error) {
			deliveries, err := d.fetch(ctx, s.Name(), "g", 9, time.Minute)
			return len(deliveries), err
		},
		"group from the end": func(s *rheo.Stream) (int, error) {
			late, err := s.EnsureGroup(ctx, "late", &rheo.GroupConfig{Start: rheo.End})
			if err != nil {
				return 0, err
			}
			info, err := late.Info(ctx)
			return int(info.Partitions[0].Frontier), err
		},
	}
	for name, call := range calls {
		stream := d.createStream(t, name, 1, "g")
		tx := begin(t, d.pool)
		if err := stream.AppendTx(ctx, pgstore.PgxTx(tx), eventsWithIDs("1", "2", "3")...); err != nil {
			t.Fatal(err)
		}
		commit(t, tx)
		if n, err := call(stream); err != nil || n != 3 {
			t.Errorf("%s: %d events, %v; want 3", name, n, err)
		}
	}
}

// 32 transactions append to the same partitions, in any order. None of them commits before all have appended.
func TestTransactionsDoNotWaitForEachOther(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const transactions = 32
	d := openDatabase(t, migrated.Database(t), pgstore.Options{}, func(c *pgxpool.Config) { c.MaxConns = transactions + 8 })
	d.createStream(t, "orders", 4)
	ctx, cancel := context.WithTimeout(t.Context(), patience) // if they wait for each other, that is forever
	defer cancel()
	var all, appended sync.WaitGroup
	appended.Add(transactions)
	for i := range transactions {
		all.Go(func() {
			err := pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
				defer appended.Wait()
				defer appended.Done()
				for _, p := range rand.Perm(4) {
					if err := d.appendTx(ctx, tx, p, fmt.Sprint("e", i, "-", p)); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	for p := range 4 {
		if n := len(d.ids(t, "orders", p)); n != transactions {
			t.Errorf("partition %d has %d events", p, n)
		}
	}
}

func TestSettleInATransaction(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1, "g")
	if _, err := d.pool.Exec(t.Context(), "CREATE TABLE effects (id text PRIMARY KEY)"); err != nil {
		t.Fatal(err)
	}
	if _, err := orders.Append(t.Context(), eventsWithIDs("1", "2")...); err != nil {
		t.Fatal(err)
	}
	deliveries := d.mustFetch(t, "orders", "g", 2)
	handle := func(delivery *rheo.Delivery, failure error) error {
		return pgx.BeginFunc(t.Context(), d.pool, func(tx pgx.Tx) error {
			if _, err := tx.Exec(t.Context(), "INSERT INTO effects VALUES ($1)", delivery.ID); err != nil {
				return err
			}
			bound, err := pgstore.PgxTx(tx).Bind(d.store)
			if err != nil {
				return err
			}
			results, err := bound.Settle(t.Context(), store.SettleRequest{
				Stream: "orders", Group: "g", Settlements: []store.Settlement{{Lease: delivery.Lease, Outcome: store.Acknowledge}},
			})
			return errors.Join(joinErrors(results, err), failure)
		})
	}
	if err := handle(deliveries[0], errors.New("the handler failed after all")); err == nil {
		t.Fatal("no error")
	}
	if err := handle(deliveries[0], nil); err != nil {
		t.Fatal(err)
	}
	if err := handle(deliveries[0], nil); err == nil {
		t.Fatal("the effect happened twice")
	}
	replay := rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">=", Value: 2}}}
	if _, err := orders.Group("g").Replay(t.Context(), replay); err != nil {
		t.Fatal(err)
	}
	if err := handle(deliveries[1], nil); !errors.Is(err, rheo.ErrStaleLease) {
		t.Fatalf("after a replay: %v, want a stale lease", err)
	}
	var effects int
	if err := d.pool.QueryRow(t.Context(), "SELECT count(*) FROM effects").Scan(&effects); err != nil || effects != 1 {
		t.Errorf("%d effects, %v; want 1", effects, err)
	}
	lag, err := d.lag(t.Context(), "orders", "g")
	if err != nil || lag != 1 {
		t.Errorf("lag %d, %v; want 1", lag, err)
	}
}

// Your transaction holds the only connection of the pool, and this process does not know the stream and the group yet.
func TestTransactionWithAPoolOfOne(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1, "g")
	if _, err := orders.Append(t.Context(), eventsWithIDs("1")...); err != nil {
		t.Fatal(err)
	}
	delivery := d.mustFetch(t, "orders", "g", 1)[0]

	pool := newPool(t, d.url, func(c *pgxpool.Config) { c.MaxConns = 1 })
	s := newStore(t, pool, pgstore.Options{WithoutNotify: true})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	tx := begin(t, pool)
	if err := rheo.New(s, nil).Stream("orders").AppendTx(ctx, pgstore.PgxTx(tx), eventsWithIDs("2")...); err != nil {
		t.Fatal(err)
	}
	bound, err := pgstore.PgxTx(tx).Bind(newStore(t, pool, pgstore.Options{WithoutNotify: true}))
	if err != nil {
		t.Fatal(err)
	}
	settlement := store.Settlement{Lease: delivery.Lease, Outcome: store.Acknowledge}
	err = joinErrors(bound.Settle(ctx, store.SettleRequest{Stream: "orders", Group: "g", Settlements: []store.Settlement{settlement}}))
	if err != nil {
		t.Fatal(err)
	}
	commit(t, tx)
	checkIDs(t, "after the commit", d.ids(t, "orders", 0), "1", "2")
}

func TestTransactionErrors(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1)
	tx := begin(t, d.pool)
	defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // the test may have ended it
	err := d.Stream("nowhere").AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{})
	checkError(t, "a stream that does not exist", err, rheo.ErrNotFound, "stream")
	err = orders.AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{Payload: []byte("{")})
	checkError(t, "an invalid payload", err, rheo.ErrInvalid, "payload")
	if err := orders.AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{}); err != nil {
		t.Errorf("the transaction can no longer be used: %v", err)
	}
	checkError(t, "no transaction", orders.AppendTx(t.Context(), pgstore.PgxTx(nil), rheo.Event{}), rheo.ErrInvalid, "transaction")
	if _, err := orders.Append(t.Context(), rheo.Event{ID: "used", Payload: []byte(`{"a":1,"b":2}`)}); err != nil {
		t.Fatal(err)
	}
	err = orders.AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{ID: "new"}, rheo.Event{ID: "used", Payload: []byte(`{"a":1}`)})
	checkError(t, "an ID with another content", err, rheo.ErrConflict, "used")
	if err := orders.AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{ID: "used", Payload: []byte(`{"b":2,"a":1.0}`)}); err != nil {
		t.Errorf("the same content in another notation: %v", err)
	}
	commit(t, tx)
	if n := len(d.ids(t, "orders", 0)); n != 2 {
		t.Errorf("the log has %d events, want 2", n)
	}
	err = orders.AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{})
	checkError(t, "a transaction that has ended", err, rheo.ErrInvalid, "has ended")
}
