package mysqlstore_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// These tests cover the migration 0012_one_layout. Before it, a group could keep its leases only in its ledgers, which
// then had positive versions.

// waysToMigrate has each way in which a user can apply the migration.
var waysToMigrate = map[string]func(t *testing.T, db *sql.DB){
	"EnsureSchema": func(t *testing.T, db *sql.DB) {
		t.Helper()
		s := mysqlstore.New(db, nil)
		noError(t, s.EnsureSchema(t.Context()))
		noError(t, s.Close())
	},
	"Migrations": func(t *testing.T, db *sql.DB) {
		t.Helper()
		for name, script := range mysqlstore.Migrations(nil) {
			if name >= "0012" {
				execSQL(t, db, script)
			}
		}
	},
	"Baseline": func(t *testing.T, db *sql.DB) {
		t.Helper()
		for _, script := range mysqlstore.Baseline(nil) {
			execSQL(t, db, script)
		}
	},
}

// switchBack leaves the database as the command "rheo switch ledgers" of release 4bdfb174 did. Ended lists the leases
// whose events were acknowledged afterwards, which left their rows behind.
func (p *process) switchBack(ended []store.Lease) {
	p.tb.Helper()
	execSQL(p.tb, p.db, "CREATE TABLE left_behind SELECT * FROM rheo_limits WHERE group_id < -2")
	p.ackLeases(ended)
	for _, statement := range []string{
		"REPLACE INTO rheo_limits SELECT * FROM left_behind",
		"UPDATE rheo_limits SET expires = -2 WHERE group_id < -2",
		"ALTER TABLE rheo_ledgers ADD COLUMN uses_rows BOOLEAN NOT NULL DEFAULT FALSE, ADD CHECK (uses_rows = 0 OR version < 0)",
		"UPDATE rheo_ledgers SET version = ABS(version)",
		"INSERT INTO rheo_limits (group_id, id, version, expires, value) VALUES (-2, 0, 0, 0, '')",
		"DELETE FROM rheo_migrations WHERE version >= 12",
	} {
		execSQL(p.tb, p.db, statement)
	}
}

func (p *process) checkStale(leases ...store.Lease) {
	p.tb.Helper()
	tx := beginTx(p.tb, p.db)
	checkError(p.tb, p.ackInTx(tx, leases), rheo.ErrStaleLease, "")
	noError(p.tb, tx.Rollback())
}

func TestMigrationAfterASwitchBack(t *testing.T) {
	for name, migrate := range waysToMigrate {
		t.Run(name, func(t *testing.T) {
			dsn := newDatabase(t)
			old := newProcess(t, dsn, nil)
			old.appendTo(make([]int, 6)...)
			leases := old.fetchLeases(5)
			old.switchBack(leases[:2])
			checkEqual(t, "rows before the migration", old.countLeaseRows(), 5)
			checkError(t, old.store.Ping(t.Context()), rheo.ErrRefused, "rheo migrate")

			migrate(t, openPool(t, dsn+"?multiStatements=true"))
			noError(t, old.store.Ping(t.Context()))
			p := newProcess(t, dsn, nil)
			checkEqual(t, "positive versions", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_ledgers WHERE version > 0"), 0)
			checkEqual(t, "choices", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_limits WHERE group_id = -2 AND id = 0"), 0)
			checkEqual(t, "unfinished events", p.describeGroup().Unfinished, 4)
			checkEqual(t, "unfinished events in the view", queryValue[int](t, p.db, "SELECT SUM(unfinished) FROM rheo_lag"), 4)

			// The rows look alike, but only the leases that the ledger still has are valid.
			p.checkStale(leases[0])
			p.commitAck(leases[2])
			p.checkStale(leases[2])
			fresh := p.fetchLeases(1)[0]
			p.checkStale(leases[1], fresh)
			p.commitAck(leases[3], fresh)
			noError(t, p.settleIn(p.store, store.Release, leases[4:]))
			p.checkStale(leases[4])
			p.commitAck(p.fetchLeases(1)...)
			checkEqual(t, "unfinished events at the end", p.describeGroup().Unfinished, 0)

			// A replayed event takes over the row of its ended lease.
			_, err := p.stream.Group("g").Replay(t.Context(), rheo.Filter{Keys: []string{"k"}})
			noError(t, err)
			replayed := p.fetchLeases(6)
			p.checkStale(leases[0])
			p.commitAck(replayed...)
			p.finishTx(replayed...)
			checkEqual(t, "unfinished events after the replay", p.describeGroup().Unfinished, 0)
			checkEqual(t, "rows after the replay", p.countLeaseRows(), 0)
		})
	}
}

// A process that outlives the migration can create a group with positive versions. It must learn of the lease rows as
// soon as the group has any.
func TestWriteMakesAVersionNegative(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	execSQL(t, p.db, "UPDATE rheo_ledgers SET version = ABS(version)")
	p.appendTo(0, 1)
	p.fetchLeases(2)
	checkEqual(t, "positive versions", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_ledgers WHERE version > 0"), 0)
}

func TestMigrationNeedsNoSchemaPrivileges(t *testing.T) {
	dsn := newDatabase(t)
	p := newProcess(t, dsn, nil)
	p.switchBack(nil)
	database := queryValue[string](t, p.db, "SELECT DATABASE()")
	user := "app_" + database
	execSQL(t, p.db, "CREATE USER "+user+"@'127.0.0.1'")
	execSQL(t, p.db, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+database+".* TO "+user+"@'127.0.0.1'")
	newProcess(t, strings.Replace(dsn, "root", user, 1)+"?sql_safe_updates=1", nil)
	checkEqual(t, "positive versions", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_ledgers WHERE version > 0"), 0)
}
