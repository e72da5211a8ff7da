package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// onServer returns the value for the server that the tests use.
func onServer[T any](mariaDB, mySQL T) T {
	if os.Getenv("RHEO_TEST_MYSQLD") != "" {
		return mySQL
	}
	return mariaDB
}

const interpolated = "interpolateParams=true"

// In the mode ORACLE, the store sends MariaDB the same as it sends MySQL.
var (
	oneByOne       = onServer("?sql_mode='ORACLE'", "?multiStatements=false")
	withSemicolons = onServer("?sql_mode='ORACLE'&multiStatements=true", "?multiStatements=true")
	inOneTrip      = onServer("?", withSemicolons+"&") + interpolated // only MariaDB has blocks
)

func forEachForm(t *testing.T, forms map[string]string, run func(t *testing.T, dsn string)) {
	t.Helper()
	for name, parameters := range forms {
		t.Run(name, func(t *testing.T) { run(t, newDatabase(t)+parameters) })
	}
}

var (
	oneTripForms = map[string]string{"block": onServer("", inOneTrip), "semicolons": withSemicolons}
	allForms     = map[string]string{"block": "", "semicolons": withSemicolons, "one by one": oneByOne}
)

func TestConformanceWithoutBlocks(t *testing.T) {
	tier.Ordinary(t)
	for name, parameters := range map[string]string{"semicolons": withSemicolons, "one by one": oneByOne} {
		t.Run(name, func(t *testing.T) {
			runGroups(t, newSuite(false, openPool(t, newDatabase(t)+parameters)), "append", "index", "schedule", "settle", "sharing")
		})
	}
}

// newEvents returns events with these IDs, for the partitions 0 and 1 in turn.
func newEvents(ids ...string) []rheo.Event {
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = rheo.Event{ID: id, Partition: i % 2, Key: "k", Timestamp: time.Now(), Payload: rheo.JSON(id)}
	}
	return events
}

// newLargeEvents returns events that are too large for one script together.
func newLargeEvents() []rheo.Event {
	events := newEvents(strings.Split("ABCDEFGHIJ", "")...)
	for i := range events {
		events[i].Payload = rheo.JSON(strings.Repeat(events[i].ID, 750<<10))
	}
	return events
}

func (p *process) tryRequest(r store.AppendRequest, events []rheo.Event) ([]rheo.Event, error) {
	r.Stream = p.stream.Name()
	stored, _, err := p.store.Append(p.tb.Context(), r, events)
	return stored, err
}

func TestNoAppendHoldsItsPartitionAcrossTheNetwork(t *testing.T) {
	forEachForm(t, oneTripForms, func(t *testing.T, dsn string) {
		t.Helper()
		direct := newProcess(t, dsn, nil)
		p, proxy := newProxiedProcess(t, dsn)
		check := func(what string, call func() error) {
			t.Helper()
			proxy.BetweenTrips(func() {
				if _, err := direct.db.Exec("SELECT 1 FROM rheo_partitions FOR UPDATE NOWAIT"); err != nil {
					t.Errorf("%s: %v", what, err)
				}
			}, func() { noError(t, call()) })
		}
		checkAppend := func(what string, r store.AppendRequest, events []rheo.Event) {
			t.Helper()
			check(what, func() error {
				_, err := p.tryRequest(r, events)
				return err
			})
		}
		checkAppend("new events", store.AppendRequest{}, newEvents("a", "b"))
		checkAppend("one key", store.AppendRequest{Expected: map[int]int64{0: 0}, OnlyKey: "other"}, newEvents("c"))
		checkAppend("large events", store.AppendRequest{}, newLargeEvents())
		direct.commitEvents(rheo.Event{}, rheo.Event{})
		checkAppend("staged events", store.AppendRequest{}, newEvents("d"))
		due := []rheo.ScheduledEvent{{Event: newEvents("e")[0], At: time.Now(), Name: "e", Version: "1"}}
		noError(t, p.store.Schedule(t.Context(), store.ScheduleRequest{Stream: "orders"}, due))
		check("scheduled events", func() error {
			_, err := p.store.AppendScheduled(t.Context(), "orders", due)
			return err
		})
		if strings.Contains(dsn, "multiStatements") { // only a block rolls back by itself after an error
			_, err := p.tryRequest(store.AppendRequest{}, newEvents("a"))
			noError(t, err)
		}
		checkAppend("duplicates", store.AppendRequest{}, newEvents("a", "f"))
		checkEqual(t, "events", len(p.readLog()), 18)
	})
}

func TestLargeAppend(t *testing.T) {
	tier.Ordinary(t)
	forEachForm(t, allForms, func(t *testing.T, dsn string) {
		t.Helper()
		p := newProcess(t, dsn, nil)
		p.useStream("indexed", true)
		events := newLargeEvents()
		_, err := p.tryRequest(store.AppendRequest{}, events[:1])
		noError(t, err)
		stored, err := p.tryRequest(store.AppendRequest{Expected: map[int]int64{0: 1}}, slices.Concat(events, newEvents("y", "z")))
		noError(t, err)
		logged, err := rheo.Collect(p.stream.Query(t.Context(), rheo.Filter{Keys: []string{"k"}}, nil))
		noError(t, err)
		checkEqual(t, "events", len(logged), len(stored))
		for i, want := range stored {
			e := logged[i%2*len(stored)/2+i/2]
			if e.ID != want.ID || e.Sequence != want.Sequence || !slices.Equal(e.Payload, want.Payload) {
				t.Errorf("event %d is stored as %s with the sequence %d, and was returned with %d", i, e.ID, e.Sequence, want.Sequence)
			}
		}
		checkEqual(t, "staged events", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_pending"), 0)
	})
}

// Each process commits an event and then appends one, so that all of them move staged events at the same time. Some events occur twice.
func TestProcessesMoveTheSameEvents(t *testing.T) {
	forEachForm(t, allForms, func(t *testing.T, dsn string) {
		t.Helper()
		const processes, rounds = 4, 10
		var all sync.WaitGroup
		var p *process
		for number := range processes {
			p = newProcess(t, dsn, nil)
			db, stream := p.db, p.stream
			all.Go(func() {
				for round := range rounds {
					if err := commitAndAppend(t.Context(), db, stream, fmt.Sprint(number), round); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		logged := p.readLog()
		checkEqual(t, "events", len(logged), (2*processes+1)*rounds)
		checkEqual(t, "sequences", queryValue[int](t, p.db, "SELECT SUM(last_seq) FROM rheo_partitions"), len(logged))
		next := make(map[string]int)
		for _, e := range logged {
			if e.Key != "" {
				checkEqual(t, "the next event of process "+e.Key, string(e.Payload), fmt.Sprint(next[e.Key]))
				next[e.Key]++
			}
		}
	})
}

func commitAndAppend(ctx context.Context, db *sql.DB, stream *rheo.Stream, key string, round int) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	shared := rheo.Event{ID: fmt.Sprint("round ", round)}
	if err := stream.AppendTx(ctx, mysqlstore.SQLTx(tx), shared, rheo.Event{Key: key, Payload: rheo.JSON(2 * round)}); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	_, err = stream.Append(ctx, rheo.Event{Key: key, Payload: rheo.JSON(2*round + 1)})
	return err
}

// A server that takes one statement at a time needs four round trips, and one on a second connection at the same time.
func TestRoundTripsOneByOne(t *testing.T) {
	p, proxy := newProxiedProcess(t, newDatabase(t)+oneByOne+"&"+interpolated)
	p.appendTo(0)
	first, second := beginTx(t, p.db), beginTx(t, p.db) // the pool keeps both connections
	noError(t, first.Rollback())
	noError(t, second.Rollback())
	before := proxy.Trips()
	p.appendTo(make([]int, 100)...)
	checkEqual(t, "round trips", proxy.Trips()-before, 5)
}

func TestLargeAppendIsAScriptOnlyBesideOtherWriters(t *testing.T) {
	tier.Ordinary(t)
	dsn := newDatabase(t)
	p, proxy := newProxiedProcess(t, dsn+inOneTrip)
	countTrips := func() int64 {
		before := proxy.Trips()
		p.appendTo(make([]int, 2000)...)
		return proxy.Trips() - before
	}
	for range 8 {
		p.appendTo(0)
	}
	if trips := countTrips(); trips < 4 {
		t.Errorf("the only writer has made %d round trips, so it has sent a script", trips)
	}
	newProcess(t, dsn, nil).appendTo(0)
	p.appendTo(0)
	checkEqual(t, "round trips beside another writer", countTrips(), 1)
}
