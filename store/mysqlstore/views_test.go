package mysqlstore_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/incidents"
	"github.com/rheo-go/rheo/store"
)

func TestLagViewHasTheCountsOfInfo(t *testing.T) {
	forms := map[string]string{
		"another time zone": "?time_zone='-08:00'", "the mode ORACLE": oneByOne,
		"the mode EMPTY_STRING_IS_NULL": onServer("?sql_mode='EMPTY_STRING_IS_NULL'", ""),
	}
	forEachForm(t, forms, func(t *testing.T, dsn string) {
		t.Helper()
		p := newProcess(t, dsn, nil)
		incidents.CheckView(t, p.store, func(stream string) string {
			return queryValue[string](t, p.db, "SELECT "+incidents.ViewColumns+" FROM rheo_lag WHERE stream = '"+stream+"'")
		})
	})
}

func TestLagViewEstimatesALargeLedger(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.appendTo(make([]int, 4000)...)
	fetch := store.FetchRequest{Stream: "orders", Group: "g", Consumer: "c", Max: 4000, LeaseDuration: time.Hour}
	deliveries, _, err := p.store.Fetch(t.Context(), fetch)
	noError(t, err)
	everyOther := store.SettleRequest{Stream: "orders", Group: "g"}
	for i := 0; i < len(deliveries); i += 2 {
		everyOther.Settlements = append(everyOther.Settlements, store.Settlement{Lease: deliveries[i].Lease, Outcome: store.Acknowledge})
	}
	_, err = p.store.Settle(t.Context(), everyOther)
	noError(t, err)
	got := queryValue[string](t, p.db, "SELECT CONCAT_WS(' ', unfinished, in_flight, estimated) FROM rheo_lag WHERE part = 0")
	checkEqual(t, "unfinished, in flight and estimated", got, "2000 2000 1")
}

func TestAutoscalerQueryOfTheGuide(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/mysql.md")
	noError(t, err)
	query := strings.ReplaceAll(string(regexp.MustCompile(`(?m)^ +query: (.*)$`).FindSubmatch(guide)[1]), "'billing'", "'g'")
	p := newProcess(t, newDatabase(t), nil)
	checkEqual(t, "without events", queryValue[int](t, p.db, query), 0)
	p.appendTo(make([]int, 50)...)
	checkEqual(t, "with 50 events", queryValue[int](t, p.db, query), 51)
	noError(t, p.stream.Group("g").Pause(t.Context(), "repair", time.Time{}))
	checkEqual(t, "in a pause", queryValue[int](t, p.db, query), 1)
	_, err = p.stream.Schedule(t.Context(), rheo.ScheduledEvent{At: time.Now().Add(time.Hour)})
	noError(t, err)
	checkEqual(t, "with an event for later", queryValue[int](t, p.db, query), 1)
	execSQL(t, p.db, "UPDATE rheo_scheduled SET due = 1")
	checkEqual(t, "with a due event", queryValue[int](t, p.db, query), 2)
}
