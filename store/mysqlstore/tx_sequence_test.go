package mysqlstore_test

import (
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

func (p *process) commitEvents(events ...rheo.Event) {
	p.tb.Helper()
	tx := beginTx(p.tb, p.db)
	noError(p.tb, p.stream.AppendTx(p.tb.Context(), mysqlstore.SQLTx(tx), events...))
	noError(p.tb, tx.Commit())
}

// A fetch makes one step, whose cost does not depend on the backlog. It does not wait for another process that moves events.
func TestFetchMovesOneStep(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	countMoved := func() int64 { return queryValue[int64](t, p.db, "SELECT COUNT(*) FROM rheo_events") }
	p.fetchLeases(0)
	p.commitEvents(make([]rheo.Event, 5000)...)
	checkEqual(t, "lag", queryValue[int64](t, p.db, "SELECT SUM(events_behind) FROM rheo_lag"), 5000)

	other := beginTx(t, p.db)
	execSQL(t, other, "UPDATE rheo_partitions SET last_seq = last_seq")
	p.fetchLeases(0)
	noError(t, other.Rollback())

	p.db.SetMaxOpenConns(1) // the counters belong to the connection
	const show = "SHOW SESSION STATUS LIKE 'Handler_read%'"
	before := sumStatus(t, p.db, show)
	p.fetchLeases(1)
	rows, moved := sumStatus(t, p.db, show)-before, countMoved()
	if moved > 500 || rows > 8*moved {
		t.Errorf("the fetch has moved %d events, and read %d rows", moved, rows)
	}
}

func TestAStepMovesFewLargeEvents(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.fetchLeases(0)
	large := rheo.Event{Payload: rheo.JSON(strings.Repeat("x", 1_000_000))}
	p.commitEvents(large, large, large, large, large, large)
	p.fetchLeases(1)
	checkEqual(t, "moved events", queryValue[int64](t, p.db, "SELECT COUNT(*) FROM rheo_events"), 5)
}

// An append looks for staged events before or while it writes. It must begin again if there are some, also if the pool has one connection.
func TestAppendYieldsToStagedEvents(t *testing.T) {
	for _, conns := range []int{1, 2} {
		forEachForm(t, allForms, func(t *testing.T, dsn string) {
			t.Helper()
			p := newProcess(t, dsn, nil)
			p.db.SetMaxOpenConns(conns)
			for round := range int64(2) { // the second append expects them
				p.commitEvents(rheo.Event{Key: "k"})
				stored, err := p.stream.Append(t.Context(), rheo.Event{Key: "k"})
				noError(t, err)
				checkEqual(t, "the sequence of the later event", stored[0].Sequence, 2*round+2)
			}
		})
	}
}

func TestAppendStoresNothingIfItCannotLookForStagedEvents(t *testing.T) {
	forEachForm(t, allForms, func(t *testing.T, dsn string) {
		t.Helper()
		p := newProcess(t, dsn, nil)
		execSQL(t, p.db, "DROP TABLE rheo_pending")
		_, err := p.tryAppend(t.Context(), 0)
		checkError(t, err, rheo.ErrRefused, "rheo_pending")
		checkEqual(t, "events", queryValue[int64](t, p.db, "SELECT COUNT(*) FROM rheo_events"), 0)
	})
}
