package cli

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func TestGiveUpInFlight(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.ok("stream", "create", "exports")
	s.ok("group", "create", "exports", "worker")
	s.stdin = `{"id":"runs"}` + "\n" + `{"id":"put-off"}` + "\n" + `{"id":"in-line"}` + "\n"
	s.ok("append", "exports", "--id", "id")
	_, db := s.sqliteFile()
	opened := sqlitestore.New(db, nil)
	defer opened.Close()
	deliveries, _, err := opened.Fetch(t.Context(), store.FetchRequest{
		Stream: "exports", Group: "worker", Consumer: "pod-1", Max: 3, LeaseDuration: time.Hour,
	})
	if err != nil || len(deliveries) != 3 {
		t.Fatal(deliveries, err)
	}
	release := func(i int, delay time.Duration) {
		t.Helper()
		settlement := store.Settlement{Lease: deliveries[i].Lease, Outcome: store.Release, Delay: delay}
		errs, err := opened.Settle(t.Context(), store.SettleRequest{Stream: "exports", Group: "worker", Settlements: []store.Settlement{settlement}})
		if err != nil || errs[0] != nil {
			t.Fatal(errs, err)
		}
	}
	release(1, time.Hour)
	release(2, 0)

	s.refused(1, `"runs" is in flight; to stop its handler, add --in-flight`, "give-up", "exports", "worker", "--id", "runs", "--confirm")
	s.refused(1, `"runs" is already in flight`, "retry-now", "exports", "worker", "--id", "runs")
	s.refused(1, `"in-line" has no delay`, "retry-now", "exports", "worker", "--id", "in-line")
	contains(t, s.ok("give-up", "exports", "worker", "--id", "put-off", "--confirm"), "gave up 1 event")
	s.refused(1, `"put-off" is finished, is a dead letter`, "give-up", "exports", "worker", "--id", "put-off", "--confirm")

	s.refused(exitUsage, "1 event of group worker, and stops their handlers", "give-up", "exports", "worker", "--in-flight")
	contains(t, s.ok("give-up", "exports", "worker", "--in-flight", "--confirm"), "gave up 1 event", "when its handler has stopped")
	contains(t, s.ok("pending", "exports", "worker"), "given up; its handler still runs at pod-1")
	release(0, 0)
	contains(t, s.ok("dead-letters", "exports", "worker"), "\n    2  ", "given up by hand")
}
