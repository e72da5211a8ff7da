package mysqlstore_test

import (
	"context"
	"database/sql"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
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

// The two dumps have the rows that release 4bdfb174 wrote in the ledger layout. In both, the groups "billing" and "late"
// were partway through 40 orders of 8 customers, and recorded their work in the table effects. Each group has events in
// flight and one that is waiting for a retry, "billing" has a dead letter, and the last 8 orders are still in the outbox.
// In switched_back, "billing" began in the row layout and was switched while it had leases.
func TestMigrationOfReleasedLedgers(t *testing.T) {
	for _, dump := range []string{"switched_back", "never_switched"} {
		t.Run(dump, func(t *testing.T) {
			db := openPool(t, newDatabase(t)+"?multiStatements=true")
			for name, script := range mysqlstore.Migrations(nil) {
				if name < "0012" {
					execSQL(t, db, script)
				}
			}
			rows, err := os.ReadFile("testdata/4bdfb174_" + dump + ".sql")
			noError(t, err)
			execSQL(t, db, string(rows))
			checkEqual(t, "ledgers to convert", queryValue[int](t, db, "SELECT COUNT(*) FROM rheo_ledgers WHERE version > 0"), 4)

			// Whatever today's date, the leases have expired and the retries are due two hours after the recording.
			recorded := time.UnixMicro(queryValue[int64](t, db, "SELECT MAX(created_at) FROM rheo_groups"))
			clock := storetest.NewClock()
			clock.Advance(recorded.Sub(clock.Now()) + 2*time.Hour)
			s := mysqlstore.New(db, &mysqlstore.Options{Clock: clock})
			defer func() { noError(t, s.Close()) }()
			noError(t, s.EnsureSchema(t.Context()))
			finishOrders(t, db, rheo.New(s, nil).Stream("orders"))
		})
	}
}

// finishOrders checks that each order has its effect once per group and in its customer's order, unless it is the dead
// letter.
func finishOrders(t *testing.T, db *sql.DB, orders *rheo.Stream) {
	t.Helper()
	bill := func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, n int) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO effects (of_group, of_key, n, attempt) VALUES (?, ?, ?, ?)", d.Group, d.Key, n, d.Attempt)
		return err
	}
	handler := rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), bill))
	for _, group := range []string{"billing", "late"} {
		_, err := rheo.NewConsumer(orders.Group(group), handler, nil).Drain(t.Context())
		noError(t, err)
	}
	letters, err := rheo.Collect(orders.Group("billing").DeadLetters(t.Context(), rheo.Filter{}))
	noError(t, err)
	if len(letters) != 1 || letters[0].Reason != "no stock" {
		t.Errorf("the dead letters are %+v", letters)
	}
	checkEqual(t, "unfinished events", queryValue[int](t, db, "SELECT SUM(unfinished) FROM rheo_lag"), 0)
	checkEqual(t, "effects", queryValue[int](t, db, "SELECT COUNT(*) FROM effects"), 79)
	checkEqual(t, "different effects", queryValue[int](t, db, "SELECT COUNT(DISTINCT of_group, n) FROM effects"), 79)
	checkEqual(t, "second attempts", queryValue[int](t, db, "SELECT COUNT(*) FROM effects WHERE attempt = 2"), 2)
	const overtaken = "SELECT COUNT(*) FROM (SELECT n, LAG(n) OVER (PARTITION BY of_group, of_key ORDER BY id) AS previous FROM effects) e " +
		"WHERE previous > n"
	checkEqual(t, "effects out of order", queryValue[int](t, db, overtaken), 0)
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

// Earlier releases stored positive versions, and an upgraded database has a constraint that requires negative ones.
func TestWriteMakesAVersionNegative(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	execSQL(t, p.db, "UPDATE rheo_ledgers SET version = ABS(version)")
	p.appendTo(0, 1)
	p.fetchLeases(2)
	checkEqual(t, "positive versions", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_ledgers WHERE version > 0"), 0)
}
