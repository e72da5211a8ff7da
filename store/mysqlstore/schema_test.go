package mysqlstore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

func TestEnsureSchemaInTenProcesses(t *testing.T) {
	ensureSchemaTogether(t, openPool(t, newDatabase(t)))
}

func ensureSchemaTogether(t *testing.T, pools ...*sql.DB) {
	t.Helper()
	var all sync.WaitGroup
	for i := range 10 {
		all.Go(func() {
			s := mysqlstore.New(pools[i%len(pools)], nil)
			err := errors.Join(s.EnsureSchema(t.Context()), s.Ping(t.Context()), s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}), s.Close())
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

func TestSchemaVersions(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.appendTo(0)
	execSQL(t, p.db, "DELETE FROM rheo_migrations") // as if EnsureSchema had been interrupted
	execSQL(t, p.db, "DROP TABLE rheo_pending")
	checkError(t, p.store.Ping(t.Context()), rheo.ErrRefused, "call EnsureSchema")
	_, err := p.stream.Info(t.Context())
	checkError(t, err, rheo.ErrRefused, "call EnsureSchema")
	noError(t, p.store.EnsureSchema(t.Context()))
	checkEqual(t, "events", len(p.readLog()), 1)

	latest := queryValue[int](t, p.db, "SELECT MAX(version) FROM rheo_migrations")
	execSQL(t, p.db, "INSERT INTO rheo_migrations VALUES (?)", -(latest + 1))
	noError(t, errors.Join(p.store.EnsureSchema(t.Context()), p.store.Ping(t.Context())))
	execSQL(t, p.db, "INSERT INTO rheo_migrations VALUES (?)", latest+1)
	checkError(t, p.store.EnsureSchema(t.Context()), rheo.ErrRefused, "a newer version wrote this")
	checkError(t, p.store.Ping(t.Context()), rheo.ErrRefused, "a newer version wrote this")

	execSQL(t, p.db, "DELETE FROM rheo_migrations WHERE version > 0") // leaves the negative rows
	checkError(t, p.store.Ping(t.Context()), rheo.ErrRefused, "call EnsureSchema")
	noError(t, p.store.EnsureSchema(t.Context()))
	checkEqual(t, "the version", queryValue[int](t, p.db, "SELECT MAX(version) FROM rheo_migrations"), latest)
}

func TestUnusableDatabases(t *testing.T) {
	dsn := newDatabase(t)
	ensureSchema := func(db *sql.DB, prefix string) error {
		s := mysqlstore.New(db, &mysqlstore.Options{Prefix: prefix})
		return errors.Join(s.EnsureSchema(t.Context()), s.Close())
	}
	for dsn, text := range map[string]string{
		dsn + "_missing":                              "the database does not exist",
		dsn + "?autocommit=0":                         "autocommit=1",
		strings.Replace(dsn, "root", "root:wrong", 1): "check the user and the password",
	} {
		checkError(t, ensureSchema(openPool(t, dsn), ""), rheo.ErrRefused, text)
	}
	db := openPool(t, dsn)
	checkError(t, ensureSchema(nil, ""), rheo.ErrInvalid, "must not be nil")
	checkError(t, ensureSchema(db, "a`b"), rheo.ErrInvalid, "Options.Prefix")
	execSQL(t, db, "SET SESSION TRANSACTION READ ONLY") // like the old primary after a failover
	checkError(t, ensureSchema(db, ""), rheo.ErrUnavailable, "read-only")
	noError(t, ensureSchema(db, "")) // on a new connection
	noError(t, db.Close())
	checkError(t, ensureSchema(db, ""), rheo.ErrClosed, "your pool is closed")
}

// Other calls blame a missing schema for this error, and advise a migration.
func TestEnsureSchemaDoesNotAdviseItself(t *testing.T) {
	db := openPool(t, newDatabase(t))
	execSQL(t, db, "CREATE TABLE rheo_migrations (name text)")
	s := mysqlstore.New(db, nil)
	err := errors.Join(s.EnsureSchema(t.Context()), s.Close())
	checkError(t, err, rheo.ErrRefused, "another prefix")
	if said := fmt.Sprint(err); strings.Contains(said, "EnsureSchema") || strings.Contains(said, "rheo migrate") {
		t.Errorf("EnsureSchema advises itself: %v", err)
	}
}

func TestViews(t *testing.T) {
	p := newProcess(t, newDatabase(t)+"?time_zone='-08:00'", &mysqlstore.Options{Clock: storetest.NewClock()})
	at := time.Date(2026, 3, 4, 5, 6, 7, 8000, time.UTC)
	_, err := p.stream.AppendTo(t.Context(), 1, rheo.Event{ID: "é", Timestamp: at, Payload: []byte(`{"n":7}`)}, rheo.Event{}, rheo.Event{})
	noError(t, err)
	noError(t, p.settleIn(p.store, store.Reject, p.fetchLeases(1)))
	for query, want := range map[string]string{
		"stream, id, ts, JSON_EXTRACT(payload, '$.n')) FROM rheo_event_log WHERE seq = 1": "orders|é|2026-03-04 05:06:07.000008|7",
		"consumer_group, frontier, last_seq, events_behind) FROM rheo_lag WHERE part = 1": "g|1|3|2",
		"id, attempts, reason, failed_at, payload) FROM rheo_dead_letters":                `é|1|zu spät|2026-01-31 18:29:30.123456|{"n":7}`,
	} {
		checkEqual(t, query, queryValue[string](t, p.db, "SELECT CONCAT_WS('|', "+query), want)
	}
}

func TestRemovalLeavesNoRows(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	noError(t, p.stream.Delete(t.Context()))
	p.useStream("indexed", true)
	p.appendTo(make([]int, 2500)...)
	noError(t, p.settleIn(p.store, store.Reject, p.fetchLeases(3)))
	_, err := p.store.Trim(t.Context(), store.TrimRequest{Stream: "indexed", Through: []int64{10, 0}, Limit: 100})
	noError(t, err)
	_, err = p.store.Erase(t.Context(), store.EraseRequest{Stream: "indexed", Ranges: map[int][]store.Range{0: {{From: 21, To: 25}}}})
	noError(t, err)
	checkEqual(t, "keys", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_keys"), 2485)
	noError(t, p.stream.Delete(t.Context()))
	p.checkTablesEmpty()
}

func (p *process) checkTablesEmpty() {
	p.tb.Helper()
	for _, table := range dataTables {
		checkEqual(p.tb, "rows in "+table, queryValue[int](p.tb, p.db, "SELECT COUNT(*) FROM rheo_"+table), 0)
	}
}
