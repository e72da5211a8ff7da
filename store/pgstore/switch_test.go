package pgstore_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

func otherLayout(layout pgstore.Layout) pgstore.Layout {
	if layout == pgstore.Rows {
		return pgstore.Ledgers
	}
	return pgstore.Rows
}

// More events wait than one statement converts.
func TestSwitchKeepsWaitingEvents(t *testing.T) {
	t.Parallel()
	inEachLayout(t, func(t *testing.T, from pgstore.Layout) {
		t.Helper()
		const waiting = 2500
		ctx := t.Context()
		clock := storetest.NewClock()
		d := newDatabase(t, pgstore.Options{Clock: clock})
		d.switchAll(t, from)
		group := d.createStream(t, "orders", 1, "g").Group("g")
		failOn(t, errorOf(group.Stream().Append(ctx, numberedEvents(waiting+1)...)))
		deliveries := d.mustFetch(t, "orders", "g", waiting)
		r := store.SettleRequest{Stream: "orders", Group: "g"}
		for i, delivery := range deliveries {
			r.Settlements = append(r.Settlements, store.Settlement{
				Lease: delivery.Lease, Outcome: store.Retry, Delay: time.Duration(1+i%7) * time.Hour, Reason: fmt.Sprint("reason ", i),
			})
		}
		r.Settlements[0].Outcome = store.Release
		r.Settlements[0].Continues = true
		failOn(t, joinErrors(d.store.Settle(ctx, r)))
		failOn(t, d.acknowledge(ctx, d.mustFetch(t, "orders", "g", 1)...))
		failOn(t, group.PauseKey(ctx, "acme", "has not paid", time.Time{}))
		describe := func() string {
			pending, err := d.store.Pending(ctx, store.PendingRequest{Stream: "orders", Group: "g", Limit: 2 * waiting})
			failOn(t, err)
			limits, err := group.Limits(ctx, 10)
			failOn(t, err)
			if len(pending) != waiting || len(limits) != 1 {
				t.Fatalf("%d events wait, and %d keys are paused", len(pending), len(limits))
			}
			return fmt.Sprint(pending)
		}

		before := describe()
		for _, to := range []pgstore.Layout{otherLayout(from), from} {
			d.switchAll(t, to)
			if describe() != before {
				t.Fatalf("the switch to %s has changed the waiting events", to)
			}
			left := map[pgstore.Layout]string{pgstore.Rows: "rheo_waiting", pgstore.Ledgers: "rheo_queued"}[to]
			if n := d.queryNumber(t, "SELECT count(*) FROM "+left); n != 0 {
				t.Errorf("after the switch to %s, %s has %d rows", to, left, n)
			}
		}
	})
}

// One transaction commits before the switch, and one tries after it.
func TestSwitchEndsLeasesOfOpenTransactions(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	inEachLayout(t, func(t *testing.T, from pgstore.Layout) {
		t.Helper()
		atEachLevel(t, func(t *testing.T, level pgx.TxIsoLevel) {
			t.Helper()
			e := newEffects(t, from, 2)
			deliveries := e.mustFetch(t, "orders", "g", 2)
			commit(t, e.mustHandle(t, deliveries[0]))
			open, err := e.handle(t.Context(), level, deliveries[1])
			e.must(err)
			e.switchAll(t, otherLayout(from))
			checkLost(t, open.Commit(t.Context()))
			again := e.mustFetch(t, "orders", "g", 1)[0]
			if again.Sequence != 2 || again.Attempt != 1 {
				t.Errorf("event %d comes with attempt %d, want event 2 with attempt 1", again.Sequence, again.Attempt)
			}
			commit(t, e.mustHandle(t, again))
			e.check(t, 2)
		})
	})
}

// Another store switches forth and back while consumers work in transactions.
func TestConsumersFollowASwitch(t *testing.T) {
	t.Parallel()
	const rounds, each = 6, 40
	e := newEffects(t, pgstore.Ledgers, each)
	operator := openDatabase(t, e.url, pgstore.Options{}, nil)
	ctx, stop := context.WithCancel(t.Context())
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer stop()
	for range 3 {
		process := openDatabase(t, e.url, pgstore.Options{}, nil)
		handler := pgstore.HandlePgxTx(process.pool, func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, _ struct{}) error {
			return errorOf(tx.Exec(ctx, "INSERT INTO effects VALUES ($1)", d.Sequence))
		})
		consumers.Go(func() {
			err := rheo.NewConsumer(process.Stream("orders").Group("g"), handler, nil).Run(ctx)
			if err != nil {
				t.Error(err)
			}
		})
	}
	orders := operator.Stream("orders")
	layout := pgstore.Ledgers
	for round := range int64(rounds) {
		e.must(errorOf(orders.Append(ctx, numberedEvents(each)...)))
		await.Until(t, "the consumers work", func() bool { return e.queryNumber(t, "SELECT count(*) FROM effects") > round*each })
		layout = otherLayout(layout)
		operator.switchAll(t, layout)
	}
	e.must(orders.Group("g").WaitFor(ctx, rheo.End))
	e.check(t, (rounds+1)*each)
	if info, err := orders.Group("g").Info(ctx); err != nil || info.DeadLetters != 0 {
		t.Errorf("%d dead letters, %v", info.DeadLetters, err)
	}
}

func TestNewGroupsUseRowsWhenAllAreSwitched(t *testing.T) {
	t.Parallel()
	d := newDatabaseIn(t, pgstore.Ledgers)
	check := func(want string) {
		t.Helper()
		got := queryValue[string](t, d.pool, "SELECT coalesce(string_agg(name, ' ' ORDER BY name), '') FROM rheo_groups WHERE in_rows")
		if got != want {
			t.Fatalf("in rows are %q, want %q", got, want)
		}
	}
	switchToRows := func(groups ...string) {
		t.Helper()
		for _, group := range groups {
			failOn(t, errorOf(d.store.Switch(t.Context(), pgstore.Rows, store.GroupName{Stream: "orders", Group: group})))
		}
	}
	d.createStream(t, "orders", 1, "a", "b")
	switchToRows("a")
	d.createStream(t, "orders", 1, "c")
	check("a")
	switchToRows("b", "c")
	d.createStream(t, "orders", 1, "d")
	check("a b c d")
}

func TestDueSwitchIsLoggedOnce(t *testing.T) {
	t.Parallel()
	d := newDatabaseIn(t, pgstore.Ledgers)
	d.createStream(t, "orders", 1, "g")
	countLines := func(calls ...func(s *pgstore.Store) error) int {
		var log bytes.Buffer
		s := newStore(t, d.pool, pgstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), WithoutNotify: true})
		for _, call := range calls {
			failOn(t, call(s))
		}
		return strings.Count(log.String(), "rheo switch rows")
	}
	start := func(s *pgstore.Store) error { return s.EnsureSchema(t.Context()) }
	fetch := func(s *pgstore.Store) error {
		_, _, err := s.Fetch(t.Context(), store.FetchRequest{Stream: "orders", Group: "g", Max: 1, LeaseDuration: time.Minute})
		return err
	}
	if got := fmt.Sprint(countLines(start, fetch), countLines(fetch)); got != "1 1" {
		t.Errorf("a program with EnsureSchema and one without it log %s lines, want one each", got)
	}
	d.switchAll(t, pgstore.Rows)
	if got := countLines(start, fetch); got != 0 {
		t.Errorf("after the switch, a program logs %d lines", got)
	}
}
