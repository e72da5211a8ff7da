package mysqlstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storekit"
)

// switchTo returns the groups that it has switched, as a text.
func (p *process) switchTo(layout mysqlstore.Layout, groups ...store.GroupName) string {
	p.tb.Helper()
	switched, err := p.store.Switch(p.tb.Context(), layout, groups...)
	noError(p.tb, err)
	return fmt.Sprint(switched)
}

// newProcessWithLedgers returns a process whose transactions lock the ledger.
func newProcessWithLedgers(t *testing.T, dsn string, options *mysqlstore.Options) *process {
	t.Helper()
	p := newProcess(t, dsn, options)
	p.switchTo(mysqlstore.Ledgers)
	return p
}

// The layouts differ only in what concerns transactions.
func TestConformanceWithLedgers(t *testing.T) {
	tier.Ordinary(t)
	config := newSuite(false, openPool(t, newDatabase(t)))
	open := config.Open
	config.Open = func(t *testing.T, clock storekit.Clock) rheo.Store {
		t.Helper()
		s := open(t, clock).(*mysqlstore.Store)
		noError(t, s.EnsureSchema(t.Context()))
		_, err := s.Switch(t.Context(), mysqlstore.Ledgers)
		noError(t, err)
		return s
	}
	runGroups(t, config, "transactions")
}

func TestSwitchKeepsLeasesAndAcknowledgements(t *testing.T) {
	dsn := newDatabase(t)
	p := newProcess(t, dsn, nil)
	operator := newProcess(t, dsn, nil)
	p.appendTo(make([]int, 7)...)
	leases := p.fetchLeases(4)
	p.commitAck(leases[0])
	checkEqual(t, "switched", operator.switchTo(mysqlstore.Ledgers), "[{orders g}]")
	p.commitAck(leases[1])
	checkEqual(t, "frontier for an earlier release", queryValue[int](t, p.db, "SELECT SUM(frontier) FROM rheo_ledgers"), 2)
	leases = append(leases, p.fetchLeases(1)...)

	operator.switchTo(mysqlstore.Rows)
	leases = append(leases, p.fetchLeases(2)...)
	p.commitAck(leases[2], leases[5])
	p.commitAck(leases[3], leases[4], leases[6])
	checkEqual(t, "unfinished events", p.describeGroup().Unfinished, 0)
	checkEqual(t, "lease rows", p.countLeaseRows(), 0)
	for i := range leases {
		tx := beginTx(t, p.db)
		checkError(t, p.ackInTx(tx, leases[i:i+1]), rheo.ErrStaleLease, "")
		noError(t, tx.Rollback())
	}
}

// checkLayout writes the ledgers of a stream as an earlier release does, which must fail in rows.
func (p *process) checkLayout(stream string, want mysqlstore.Layout) {
	p.tb.Helper()
	_, err := p.db.Exec("UPDATE rheo_streams s JOIN rheo_groups g ON g.stream_id = s.id JOIN rheo_ledgers l ON l.group_id = g.id "+
		"SET l.version = 4711 WHERE s.name = ?", stream)
	if want == mysqlstore.Ledgers {
		noError(p.tb, err)
	} else if err == nil || !strings.Contains(err.Error(), "rheo switch ledgers") {
		p.tb.Errorf("%s: got %v, want a refusal that names the command", stream, err)
	}
}

func TestOlderDatabaseKeepsLedgersUntilTheSwitch(t *testing.T) {
	dsn := newDatabase(t)
	db := openPool(t, dsn+"?multiStatements=true")
	for name, script := range mysqlstore.Migrations(nil) {
		if strings.HasPrefix(name, "0001") {
			_, script, _ = strings.Cut(script, ";\n") // as it was released
		}
		if name < "0010" {
			execSQL(t, db, script)
		}
	}
	database := queryValue[string](t, db, "SELECT DATABASE()")
	user := "app_" + database
	execSQL(t, db, "CREATE USER "+user+"@'127.0.0.1'")
	for _, table := range append([]string{"migrations", "lag"}, dataTables...) {
		execSQL(t, db, "GRANT SELECT, INSERT, UPDATE, DELETE ON rheo_"+table+" TO "+user+"@'127.0.0.1'")
	}
	operator := newProcess(t, dsn, nil)
	p := newProcess(t, strings.Replace(dsn, "root", user, 1), nil)
	check := func(stream string, want mysqlstore.Layout, advice int) {
		t.Helper()
		p.useStream(stream, false)
		p.checkLayout(stream, want)
		p.appendTo(0, 1)
		leases := p.fetchLeases(2)
		p.commitAck(leases...)
		checkEqual(t, "unfinished events", queryValue[int](t, p.db, "SELECT SUM(unfinished) FROM rheo_lag"), 0)
		p.finishTx(leases...)
		defects, err := p.store.Inspect(t.Context())
		noError(t, err)
		checkEqual(t, "advice to switch", strings.Count(fmt.Sprint(defects), "rheo switch rows"), advice)
	}
	check("a", mysqlstore.Ledgers, 1)
	_, err := p.store.Switch(t.Context(), mysqlstore.Rows)
	checkError(t, err, rheo.ErrRefused, "permission")

	operator.switchTo(mysqlstore.Rows, store.GroupName{Stream: "a", Group: "g"})
	check("a", mysqlstore.Rows, 1)
	check("b", mysqlstore.Ledgers, 1)
	checkEqual(t, "switched", p.switchTo(mysqlstore.Rows), "[{b g} {orders g}]")
	check("c", mysqlstore.Rows, 0)
	p.switchTo(mysqlstore.Ledgers)
	check("c", mysqlstore.Ledgers, 1)
	check("d", mysqlstore.Ledgers, 1)
}

func TestNewDatabaseBeginsWithRows(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.checkLayout("orders", mysqlstore.Rows)
	_, err := p.store.Switch(t.Context(), "columns")
	checkError(t, err, rheo.ErrInvalid, "columns")
	_, err = p.store.Switch(t.Context(), mysqlstore.Ledgers, store.GroupName{Stream: "orders", Group: "missing"})
	checkError(t, err, rheo.ErrNotFound, "missing")
}
