package mysqlstore_test

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// Administrators use these settings to protect a server from careless statements.
func TestSafetyModes(t *testing.T) {
	const usual = "sql_select_limit=20&sql_safe_updates=1&sql_auto_is_null=1&unique_checks=0"
	all := map[string]int{usual: 20}
	if os.Getenv("RHEO_TEST_MYSQLD") == "" { // with so low limits, MySQL does not even show its settings
		all[usual+"&max_join_size=1"], all["sql_select_limit=3"] = 20, 3
	}
	for modes, limit := range all {
		p := newProcess(t, newDatabase(t)+"?"+modes, nil)
		p.db.SetMaxOpenConns(1)
		p.appendTo(make([]int, 50)...)
		checkEqual(t, "events", len(p.readLog()), 50)
		noError(t, p.settleIn(p.store, store.Reject, p.fetchLeases(50)))
		noError(t, p.stream.Delete(t.Context()))
		checkEqual(t, "the limit of your connection", queryValue[int](t, p.db, "SELECT @@sql_select_limit"), limit)
	}
}

func TestBadSettings(t *testing.T) {
	server := testservers.OwnMySQL(t, "--log-bin=log", "--server-id=1")
	dsn := server.DSN(server.CreateDatabase(t))
	db := openPool(t, dsn)
	execSQL(t, db, "SET GLOBAL max_allowed_packet = 65536")
	var log strings.Builder
	format := "STATEMENT"
	start := func() error {
		s := mysqlstore.New(openPool(t, dsn+"?binlog_format="+format), &mysqlstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		return errors.Join(s.EnsureSchema(t.Context()), s.Close())
	}
	checkError(t, start(), rheo.ErrRefused, "binlog_format")
	checkError(t, start(), rheo.ErrRefused, "max_allowed_packet")
	execSQL(t, db, "SET GLOBAL max_allowed_packet = 16777216")
	newProcess(t, dsn, nil)
	noError(t, start())
	checkEqual(t, "warnings of an installation with a stream", strings.Count(log.String(), "binlog_format"), 1)

	execSQL(t, db, "SET GLOBAL max_allowed_packet = 65536")
	noError(t, start())
	checkEqual(t, "advice", strings.Contains(log.String(), "set it to ROW") && strings.Contains(log.String(), "set it to 16M"), true)
	format = "ROW"
	execSQL(t, db, "SET GLOBAL max_allowed_packet = 16777216")
	log.Reset()
	noError(t, start())
	checkEqual(t, "the log after following the advice", log.String(), "")
}

func TestUnknownCodesPass(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	for signal, want := range map[string]error{
		"'HY000' SET MYSQL_ERRNO = 9001": rheo.ErrAmbiguous, // of ProxySQL
		"'HY000' SET MYSQL_ERRNO = 3032": rheo.ErrUnavailable,
		"'45000'":                        rheo.ErrRefused,
	} {
		execSQL(t, p.db, "DELETE FROM rheo_migrations") // so that EnsureSchema writes, outside a transaction
		execSQL(t, p.db, "CREATE TRIGGER fail BEFORE UPDATE ON rheo_schema_lease FOR EACH ROW SIGNAL SQLSTATE "+signal)
		checkError(t, p.store.EnsureSchema(t.Context()), want, "")
		execSQL(t, p.db, "DROP TRIGGER fail")
	}
}
