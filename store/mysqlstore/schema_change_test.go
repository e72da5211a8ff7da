package mysqlstore_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// lineChannel is a log that a test can wait for.
type lineChannel chan string

func (c lineChannel) Write(line []byte) (int, error) {
	select {
	case c <- string(line):
	default:
	}
	return len(line), nil
}

func TestMigrationWaitsAsideForAReport(t *testing.T) {
	dsn := newDatabase(t)
	p := newProcess(t, dsn, nil)
	execSQL(t, p.db, "DELETE FROM rheo_migrations WHERE ABS(version) >= 3") // it replaces rheo_lag
	report := beginTx(t, p.db)
	execSQL(t, report, "SELECT * FROM rheo_lag")

	db, log := openPool(t, dsn+"?lock_wait_timeout=77777"), make(lineChannel, 1)
	db.SetMaxOpenConns(1)
	s := mysqlstore.New(db, &mysqlstore.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
	migrated := make(chan error, 1)
	go func() { migrated <- s.EnsureSchema(t.Context()) }()
	await.Within(t, patience, "the migration logs", func() bool { return len(log) > 0 })
	if line := <-log; !strings.Contains(line, "lock on `rheo_lag`") {
		t.Errorf("the log has %s", line)
	}
	queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_lag")
	noError(t, report.Commit())
	noError(t, <-migrated)
	noError(t, s.Ping(t.Context()))
	checkEqual(t, "lock_wait_timeout of the pool", queryValue[int](t, db, "SELECT @@lock_wait_timeout"), 77777)
	noError(t, s.Close())
}

func TestViewsAfterAMoveToAnotherDatabase(t *testing.T) {
	other := newProcess(t, newDatabase(t), nil)
	other.appendTo(0)
	dsn := newDatabase(t)
	p := newProcess(t, dsn, nil)
	database := queryValue[string](t, p.db, "SELECT DATABASE()")
	otherDatabase := queryValue[string](t, other.db, "SELECT DATABASE()")
	execSQL(t, p.db, "DROP VIEW rheo_lag")
	execSQL(t, p.db, "CREATE OR REPLACE VIEW rheo_event_log AS SELECT s.id FROM "+otherDatabase+".rheo_streams s")
	user := "app_" + database
	execSQL(t, p.db, "CREATE USER "+user+"@'127.0.0.1'")
	execSQL(t, p.db, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+database+".* TO "+user+"@'127.0.0.1'")
	start := func(dsn string) string {
		var log strings.Builder
		s := mysqlstore.New(openPool(t, dsn), &mysqlstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		noError(t, s.EnsureSchema(t.Context()))
		noError(t, s.Close())
		return log.String()
	}
	defects, err := p.store.Inspect(t.Context())
	noError(t, err)
	checkEqual(t, "defects", len(defects), 2)
	userDSN := strings.Replace(dsn, "root", user, 1)
	if log := start(userDSN); !strings.Contains(log, "rheo_lag is missing") || strings.Contains(log, "repaired") {
		t.Errorf("a user that may not create views logs:\n%s", log)
	}
	checkEqual(t, "repairs", strings.Count(start(dsn), "repaired"), 2)
	checkEqual(t, "the log after the repair", start(dsn)+start(userDSN), "")
	checkEqual(t, "events", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_event_log"), 0)
	checkEqual(t, "partitions", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_lag"), 2)
}
