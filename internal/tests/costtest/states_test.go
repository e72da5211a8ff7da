package costtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// Beside an old snapshot, PostgreSQL keeps each row that a group has ever had. A search that does not skip them costs
// more with each event. So this file puts a group into some states at once, and compares the costs of the same work
// after a short history and after a history ten times as long.

// groupState is one of the states that the test crosses.
type groupState string

const (
	hotOrderedKey groupState = "ordered key"  // without it or the next one, events have no key
	hotCappedKey  groupState = "MaxPerKey"    // it is 1
	retries       groupState = "retries"      // one event waits for a day, and every second one fails once
	rateLimits    groupState = "limits"       // fetches have store.Turns
	longHandler   groupState = "long handler" // a lease is renewed, and more and more events may wait behind it
	expiredLeases groupState = "expired"      // half of them had been renewed
	oldSnapshot   groupState = "snapshot"
)

// listCrossings returns a few crossings that have all states, or in the long tier each one.
func listCrossings() [][]groupState {
	if !tier.IsLong() {
		return [][]groupState{
			{retries, expiredLeases, oldSnapshot},
			{hotOrderedKey, longHandler, expiredLeases, oldSnapshot},
			{hotCappedKey, retries, rateLimits, longHandler, oldSnapshot},
		}
	}
	all := [][]groupState{{}, {hotOrderedKey}, {hotCappedKey}}
	for _, state := range []groupState{retries, rateLimits, longHandler, expiredLeases, oldSnapshot} {
		for _, states := range all {
			all = append(all, append(slices.Clone(states), state))
		}
	}
	return all
}

func checkGroupStates(t *testing.T) {
	const rounds = 20 // of the short history, and of each measurement
	url := startPostgres(t).Database(t)
	config, err := pgxpool.ParseConfig(url)
	check(t, err)
	config.MaxConns = 1 // so that one call flushes all counters
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	check(t, err)
	t.Cleanup(pool.Close)
	steps := new(steppedClock)
	s := pgstore.New(pool, &pgstore.Options{Clock: steps, WithoutNotify: true})
	closeAtEnd(t, s)
	check(t, s.EnsureSchema(t.Context()))
	admin, err := pgx.Connect(t.Context(), url)
	check(t, err)
	t.Cleanup(func() { check(t, admin.Close(context.WithoutCancel(t.Context()))) })
	analyzePostgres(t, admin)

	for i, states := range listCrossings() {
		t.Run(strings.Trim(fmt.Sprint(states), "[]"), func(t *testing.T) {
			if slices.Contains(states, oldSnapshot) {
				check(t, errorOf(admin.Exec(t.Context(), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")))
				defer func() { check(t, errorOf(admin.Exec(t.Context(), "ROLLBACK"))) }()
			}
			g := &busyGroup{t: t, states: states, store: s, pool: pool, clock: steps}
			g.start(fmt.Sprint("orders-", i))
			early := g.measureRounds(rounds)
			g.measureRounds(8 * rounds)
			compareReads(t, "a round of events", early, g.measureRounds(rounds))
			if g.has(expiredLeases) {
				compareReads(t, "a fetch of expired leases", g.measureTakeover(200), g.measureTakeover(2000))
			}
		})
	}
}

// reads counts what PostgreSQL has read. Checks of uniqueness show only in the pages.
type reads struct{ entries, pages int64 }

func compareReads(t *testing.T, what string, small, large reads) {
	t.Helper()
	const slack = 100 // only some fetches raise the low-water marks
	t.Logf("%s reads %+v, and at ten times the size %+v", what, small, large)
	if small.entries == 0 || large.entries > 2*small.entries+slack || large.pages > 2*small.pages+slack {
		t.Errorf("the cost of %s does not stay flat", what)
	}
}

// steppedClock moves only when the test says so.
type steppedClock struct{ elapsed atomic.Int64 }

func (c *steppedClock) Now() time.Time          { return time.Unix(1_800_000_000, c.elapsed.Load()) }
func (c *steppedClock) advance(d time.Duration) { c.elapsed.Add(int64(d)) }

// busyGroup plays the consumers of a group. All rounds together take less than a lease, so no sweep helps.
type busyGroup struct {
	t      *testing.T
	states []groupState
	store  rheo.Store
	pool   *pgxpool.Pool
	clock  *steppedClock
	stream *rheo.Stream
}

func (g *busyGroup) has(state groupState) bool { return slices.Contains(g.states, state) }
func (g *busyGroup) hasKeys() bool             { return g.has(hotOrderedKey) || g.has(hotCappedKey) }

func (g *busyGroup) start(name string) {
	config := rheo.GroupConfig{Ordering: rheo.OrderingNone}
	if g.has(hotOrderedKey) {
		config.Ordering = rheo.OrderingKey
	}
	if g.has(hotCappedKey) {
		config.MaxPerKey = 1
	}
	var err error
	g.stream, err = rheo.New(g.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(g.t.Context(), name, nil)
	check(g.t, err)
	check(g.t, errorOf(g.stream.EnsureGroup(g.t.Context(), "billing", &config)))
	if g.has(retries) {
		g.appendKeys("late")
		g.settle(store.Settlement{Outcome: store.Retry, Delay: 24 * time.Hour}, g.fetch(1))
	}
	if g.has(longHandler) {
		g.appendKeys("report")
		g.renew(24*time.Hour, g.fetch(1))
	}
}

// measureRounds returns the cost of one round, in which two events of the hot key are appended and handled.
func (g *busyGroup) measureRounds(rounds int) reads {
	keys := []string{"hot", "hot"}
	if g.has(longHandler) && g.hasKeys() {
		keys = []string{"report", "hot", "hot"}
	}
	return g.measureEach(rounds, func() {
		g.appendKeys(keys...)
		if g.has(retries) {
			g.settle(store.Settlement{Outcome: store.Retry, Delay: time.Microsecond}, g.fetch(1))
		}
		g.handle(1)
		g.handle(1)
	})
}

// measureTakeover lets leases expire, and returns the cost of a fetch of five when half of them are left.
func (g *busyGroup) measureTakeover(leases int) reads {
	const batch = 50
	keys := make([]string, leases)
	for i := range keys {
		keys[i] = fmt.Sprint("customer-", i)
	}
	g.appendKeys(keys...)
	for range leases / batch {
		g.renew(time.Minute, g.fetch(batch)[:batch/2])
	}
	g.clock.advance(2 * time.Minute)
	for range leases / 2 / batch {
		g.handle(batch)
	}
	each := g.measureEach(batch/5, func() { g.handle(5) })
	g.handle(batch)
	return each
}

func (g *busyGroup) measureEach(times int, run func()) reads {
	before := g.countReads()
	for range times {
		run()
	}
	after := g.countReads()
	return reads{(after.entries - before.entries) / int64(times), (after.pages - before.pages) / int64(times)}
}

func (g *busyGroup) countReads() (r reads) {
	check(g.t, errorOf(g.pool.Exec(g.t.Context(), "SELECT pg_stat_force_next_flush()")))
	check(g.t, g.pool.QueryRow(g.t.Context(), `SELECT sum(pg_stat_get_tuples_returned(oid))::bigint, sum(pg_stat_get_blocks_fetched(oid))::bigint
		FROM pg_class WHERE relnamespace = current_schema()::regnamespace`).Scan(&r.entries, &r.pages))
	return r
}

func (g *busyGroup) appendKeys(keys ...string) {
	events := make([]rheo.Event, len(keys))
	if g.hasKeys() {
		for i, key := range keys {
			events[i].Key = key
		}
	}
	check(g.t, errorOf(g.stream.Append(g.t.Context(), events...)))
}

// fetch leases exactly n events.
func (g *busyGroup) fetch(n int) []*rheo.Delivery {
	g.clock.advance(time.Millisecond)
	r := store.FetchRequest{Stream: g.stream.Name(), Group: "billing", Consumer: "worker", Max: n, LeaseDuration: time.Minute}
	if g.has(rateLimits) {
		r.Turns = &store.Turns{New: 100, PerKey: 1}
	}
	deliveries, _, err := g.store.Fetch(g.t.Context(), r)
	check(g.t, err)
	if len(deliveries) != n {
		g.t.Fatalf("a fetch has returned %d events, want %d", len(deliveries), n)
	}
	return deliveries
}

func (g *busyGroup) handle(n int) { g.settle(store.Settlement{Outcome: store.Acknowledge}, g.fetch(n)) }

func (g *busyGroup) settle(how store.Settlement, deliveries []*rheo.Delivery) {
	r := store.SettleRequest{Stream: g.stream.Name(), Group: "billing"}
	for _, d := range deliveries {
		how.Lease = d.Lease
		r.Settlements = append(r.Settlements, how)
	}
	results, err := g.store.Settle(g.t.Context(), r)
	check(g.t, errors.Join(append(results, err)...))
}

func (g *busyGroup) renew(duration time.Duration, deliveries []*rheo.Delivery) {
	r := store.RenewRequest{Stream: g.stream.Name(), Group: "billing", LeaseDuration: duration}
	for _, d := range deliveries {
		r.Leases = append(r.Leases, d.Lease)
	}
	results, err := g.store.Renew(g.t.Context(), r)
	check(g.t, errors.Join(append(results, err)...))
}
