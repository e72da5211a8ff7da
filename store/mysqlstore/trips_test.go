package mysqlstore_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// tripsToCheckTx is what a call in the user's transaction spends on checking that the transaction is still open.
func tripsToCheckTx() int64 { return onServer[int64](0, 2) }

func TestRoundTrips(t *testing.T) {
	p, proxy := newProxiedProcess(t, newDatabase(t)+inOneTrip)
	checkTrips := func(what string, want int64, call func()) {
		t.Helper()
		before := proxy.Trips()
		call()
		checkEqual(t, what, proxy.Trips()-before, want)
	}
	fetchNothing := func() {
		_, err := p.tryFetch(1)
		noError(t, err)
	}
	fetchNothing() // finds the group
	var leases []store.Lease
	checkTrips("fetch nothing", 1, fetchNothing)
	// On MySQL, the first append also finds out whether the connection allows several statements.
	checkTrips("append", onServer[int64](1, 2), func() { p.appendTo(make([]int, 100)...) })
	checkTrips("fetch", 3, func() { leases = p.fetchLeases(100) })
	checkTrips("renew", 1, func() {
		_, err := p.store.Renew(t.Context(), store.RenewRequest{Stream: "orders", Group: "g", Leases: leases, LeaseDuration: time.Hour})
		noError(t, err)
	})
	checkTrips("settle", 1, func() { p.ackLeases(leases) })
	checkTrips("append to several partitions", 1, func() { p.appendTo(0, 1) })
	checkTrips("fetch from several partitions", 3, func() { leases = p.fetchLeases(2) })
	checkTrips("settle in several partitions", 1, func() { p.ackLeases(leases) })
	checkTrips("look at 100 groups", 1, func() {
		_, err := p.store.FindDue(t.Context(), slices.Repeat([]store.GroupName{{Stream: "orders", Group: "g"}}, 100))
		noError(t, err)
	})
	p.appendTo(0, 0, 1, 1)
	p.fetchLeases(1)
	p.fetchLeases(1)
	for range 2 {
		checkTrips("fetch known events", 2, func() { leases = p.fetchLeases(1) })
	}
	tx := beginTx(t, p.db)
	checkTrips("AppendTx", 2+tripsToCheckTx(), func() {
		noError(t, p.stream.AppendTx(t.Context(), mysqlstore.SQLTx(tx), make([]rheo.Event, 100)...))
	})
	checkTrips("AckTx of a lease without a row", 2+tripsToCheckTx(), func() { noError(t, p.ackInTx(tx, leases)) })
}

// After a failover, the database may lack its last changes. A process that still knows of the lost events must not pass their sequences.
func TestFetchAfterLostEvents(t *testing.T) {
	p := newProcess(t, newDatabase(t), &mysqlstore.Options{Clock: storetest.NewClock()})
	p.appendTo(0, 1)
	held := p.fetchLeases(2)
	execSQL(t, p.db, "CREATE TABLE before_failover SELECT * FROM rheo_ledgers")
	p.appendTo(0, 0, 1, 1)
	p.fetchLeases(1)
	p.fetchLeases(1)
	execSQL(t, p.db, "REPLACE INTO rheo_ledgers SELECT * FROM before_failover")
	execSQL(t, p.db, "DELETE FROM rheo_events WHERE seq > 1")
	execSQL(t, p.db, "UPDATE rheo_partitions SET last_seq = 1")
	p.ackLeases(held) // caches the ledgers again
	_, err := p.tryFetch(1)
	noError(t, err)
	p.appendTo(0, 1)
	p.fetchLeases(2)
}

// TestRowsRead checks that calls find their rows through an index, wherever in the log they are.
func TestRowsRead(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.db.SetMaxOpenConns(1)                                                            // the counters belong to the connection
	execSQL(t, p.db, "CREATE INDEX by_time ON rheo_events (stream_id, ts, part, seq)") // as the guide says
	p.useStream("indexed", true)
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	events := make([]rheo.Event, 6000)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("e", i), Key: fmt.Sprint("k", i%1000), Timestamp: start.Add(time.Duration(i) * time.Second)}
		if i%3 == 0 {
			events[i].Key = "busy"
		}
	}
	events, err := p.stream.Append(t.Context(), events...)
	noError(t, err)
	checkRows := func(what string, call func()) {
		t.Helper()
		const show = "SHOW SESSION STATUS LIKE 'Handler_read%'"
		before := sumStatus(t, p.db, show)
		call()
		if n := sumStatus(t, p.db, show) - before; n > 150 {
			t.Errorf("%s reads %d rows", what, n)
		}
	}
	middle := events[3000]
	where := func(field, op string, values ...any) []store.Predicate {
		return []store.Predicate{{Field: field, Op: op, Values: values}}
	}
	later := store.QueryRequest{AfterTime: middle.Timestamp, AfterPartition: middle.Partition, AfterSequence: middle.Sequence}
	laterByTime, laterByKey := later, later
	laterByTime.ByTime, laterByKey.Where = true, where("key", "=", "busy")
	for name, r := range map[string]store.QueryRequest{
		"the first page":        {},
		"a later page":          later,
		"a later page by time":  laterByTime,
		"a later page of a key": laterByKey,
		"IDs":                   {Where: where("id", "in", "e2000", "e4000")},
		"keys":                  {Where: where("key", "in", "k500", "k700")},
		"the last seconds":      {Where: where("timestamp", ">=", events[5990].Timestamp)},
	} {
		for _, r.Descending = range []bool{false, true} {
			r.Stream, r.Limit = p.stream.Name(), 10
			checkRows(fmt.Sprintf("a query for %s, descending %t,", name, r.Descending), func() {
				if found, _, err := p.store.Query(t.Context(), r); len(found) == 0 {
					t.Errorf("%s: no events, %v", name, err)
				}
			})
		}
	}
	noError(t, p.store.Seek(t.Context(), p.stream.Name(), "g", []int64{1000, 1000}))
	checkRows("a fetch", func() { p.ackLeases(p.fetchLeases(10)) })
	checkRows("a repeated append", func() {
		_, err := p.stream.Append(t.Context(), events[3000:3010]...)
		noError(t, err)
	})
	checkRows("a trim", func() {
		_, err := p.store.Trim(t.Context(), store.TrimRequest{Stream: p.stream.Name(), Through: []int64{5, 5}, Limit: 10})
		noError(t, err)
	})
}
