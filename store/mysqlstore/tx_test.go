package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

func (p *process) ackInTx(tx mysqlstore.SQLExecutor, leases []store.Lease) error {
	bound, err := mysqlstore.SQLTx(tx).Bind(p.store)
	noError(p.tb, err)
	return p.settleIn(bound, store.Acknowledge, leases)
}

func (p *process) appendInTx(events ...rheo.Event) *sql.Tx {
	p.tb.Helper()
	tx := beginTx(p.tb, p.db)
	noError(p.tb, p.stream.AppendTx(p.tb.Context(), mysqlstore.SQLTx(tx), events...))
	return tx
}

// If a call waited for the transaction, the test would never end. Long lists tempt the server to scan the table of staged events.
func TestIdleTransactionDelaysNobody(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	idle := p.appendInTx(rheo.Event{ID: "late"})
	for _, n := range []int{1, 3, 50, 1100} {
		noError(t, p.appendInTx(make([]rheo.Event, n)...).Commit())
		p.appendTo(0, 1)
		p.ackLeases(p.fetchLeases(n + 2))
	}
	noError(t, p.store.EnsureSchema(t.Context()))
	noError(t, p.stream.Delete(t.Context()))
	noError(t, idle.Commit())
	p.useStream("orders", false)
	checkEqual(t, "events in a new stream with the same name", len(p.readLog()), 0)
	noError(t, p.stream.Delete(t.Context()))
	p.checkTablesEmpty()
}

func TestSameIDInTwoTransactions(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	var dropped []string
	p.store.OnDrop(func(_ context.Context, e store.DroppedEvent) { dropped = append(dropped, e.Type) })
	event, other := rheo.Event{ID: "e", Type: "first"}, rheo.Event{ID: "e", Type: "other"}
	for _, tx := range []*sql.Tx{p.appendInTx(event), p.appendInTx(event), p.appendInTx(other)} {
		noError(t, tx.Commit())
	}
	for range 2 { // while the event is staged, and when it is in the log
		err := p.stream.AppendTx(t.Context(), mysqlstore.SQLTx(beginTx(t, p.db)), other)
		checkError(t, err, rheo.ErrConflict, "its type differs")
		checkEqual(t, "events", len(p.readLog()), 1)
	}
	checkEqual(t, "dropped", fmt.Sprint(dropped), "[other]")
}

// A transaction that has read before sees old ledgers. AckTx must use the present ones.
func TestAckTxWithOldSnapshot(t *testing.T) {
	dsn := newDatabase(t)
	if _, err := openPool(t, dsn).Exec("DO @@innodb_snapshot_isolation"); err == nil {
		dsn += "?innodb_snapshot_isolation=ON" // only MariaDB has it
	}
	p := newProcess(t, dsn, nil)
	p.appendTo(make([]int, 8)...)
	for i := range 4 {
		if i == 2 {
			p.store.FetchWithoutLeaseRows()
		}
		wrapsTx := i%2 == 1
		leases := p.fetchLeases(2)
		tx := beginTx(t, p.db)
		execSQL(t, tx, "SELECT COUNT(*) FROM rheo_ledgers")
		p.ackLeases(leases[:1])
		var executor mysqlstore.SQLExecutor = tx
		if wrapsTx {
			executor = libraryTx{tx}
		}
		checkError(t, p.ackInTx(executor, leases[:1]), rheo.ErrStaleLease, "")
		noError(t, p.ackInTx(executor, leases[1:]))
		noError(t, tx.Commit())
		checkError(t, p.settleIn(p.store, store.Release, leases[1:]), rheo.ErrStaleLease, "")
	}
}

func TestWaitingDoesNotShortenLeases(t *testing.T) {
	clock := storetest.NewClock()
	p := newProcessWithoutRows(t, newDatabase(t), &mysqlstore.Options{Clock: clock})
	p.appendTo(0, 0)
	tx := beginTx(t, p.db)
	noError(t, p.ackInTx(tx, p.fetchLeases(1)))
	var fetch sync.WaitGroup
	fetch.Go(func() {
		if leases, err := p.tryFetch(1); len(leases) != 1 || leases[0].ExpiresAt.Before(clock.Now()) {
			t.Errorf("at %v, the fetch returns %+v, %v", clock.Now(), leases, err)
		}
	})
	p.waitForStatement("SET version", "")
	clock.Advance(2 * time.Hour)
	noError(t, tx.Commit())
	fetch.Wait()
}

// recordingTx has the texts that a library would prepare and keep.
type recordingTx struct {
	*sql.Tx
	texts map[string]bool
}

func (tx recordingTx) ExecContext(ctx context.Context, text string, args ...any) (sql.Result, error) {
	tx.texts[text] = true
	return tx.Tx.ExecContext(ctx, text, args...)
}

func (tx recordingTx) QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	tx.texts[text] = true
	return tx.Tx.QueryContext(ctx, text, args...)
}

func TestLibrariesGetFewTexts(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.db.SetMaxOpenConns(1) // calls in a transaction need no other connection
	p.appendTo(0)
	texts := make(map[string]bool)
	for _, e := range []rheo.Event{{}, {ID: "own", Key: "k", Metadata: map[string]string{"a": "b"}}, {Payload: rheo.JSON(1)}} {
		leases := p.fetchLeases(1)
		tx := recordingTx{beginTx(t, p.db), texts}
		noError(t, p.stream.AppendTx(t.Context(), mysqlstore.SQLTx(tx), e))
		noError(t, p.ackInTx(tx, leases))
		noError(t, tx.Commit())
	}
	checkEqual(t, "different statements", len(texts), onServer(4, 6)) // MySQL also gets a savepoint and its release
}

func TestValuesComeBackUnchanged(t *testing.T) {
	dsn := newDatabase(t)
	const payload = `{ "b": 1.0, "a": "\u00e9 é 😀 \\ ' ? $1 {events}" }`
	names := []string{"a", "a ", "A", "á", "😀", "😁", `'\`}
	for variant, parameters := range connectionStrings {
		p := newProcess(t, dsn+parameters, nil)
		for _, name := range names {
			p.useStream(variant+name, true)
			tx := beginTx(t, p.db)
			for _, id := range names {
				noError(t, p.stream.AppendTx(t.Context(), mysqlstore.SQLTx(libraryTx{tx}), rheo.Event{ID: name + id, Key: id, Payload: []byte(payload)}))
			}
			noError(t, tx.Commit())
			checkEqual(t, "events of "+p.stream.Name(), len(p.readLog()), len(names))
			found, err := rheo.Collect(p.stream.Query(t.Context(), rheo.Filter{Keys: []string{name}}, nil))
			if err != nil || len(found) != 1 || found[0].ID != name+name || string(found[0].Payload) != payload {
				t.Errorf("%s, key %q: %+v, %v", variant, name, found, err)
			}
		}
	}
}

func TestAckTxWithSettings(t *testing.T) {
	dsn := newDatabase(t)
	checkAckTxWithSettings(t, newProcess(t, dsn, nil), dsn)
	checkAckTxWithSettings(t, newProcessWithoutRows(t, dsn, nil), dsn)
}

func checkAckTxWithSettings(t *testing.T, p *process, dsn string) {
	t.Helper()
	for _, setting := range []string{
		"sql_select_limit = 0", "sql_select_limit = 1", "sql_safe_updates = 1", "unique_checks = 0, foreign_key_checks = 0",
		"sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'", "NAMES latin1", "NAMES gbk", "max_join_size = 1",
	} {
		p.appendTo(0, 1)
		leases := p.fetchLeases(2)
		tx := beginTx(t, openPool(t, dsn))
		execSQL(t, tx, "SET "+setting)
		if err := p.ackInTx(tx, leases); err != nil {
			noError(t, tx.Rollback())
			p.ackLeases(leases)
			continue
		}
		noError(t, tx.Commit())
		info, err := p.stream.Group("g").Info(t.Context())
		noError(t, err)
		checkEqual(t, "unfinished events with "+setting, info.Unfinished, 0)
	}
}
