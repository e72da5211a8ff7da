//go:build unix

package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// settleAll creates the group g with events of these keys, and lets another process settle each of them as how says.
func (s *shellOf) settleAll(t *testing.T, keys []string, how func(key string) store.Settlement) *sqlitestore.Store {
	t.Helper()
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g", "--ordering", "key")
	s.stdin = `{"k":"` + strings.Join(keys, `"}`+"\n"+`{"k":"`) + `"}`
	s.ok("append", "n", "--key", "k")
	_, db := s.sqliteFile()
	other := sqlitestore.New(db, nil)
	t.Cleanup(func() { _ = other.Close() })
	deliveries, _, err := other.Fetch(t.Context(), store.FetchRequest{Stream: "n", Group: "g", Max: len(keys), LeaseDuration: time.Hour})
	if err != nil || len(deliveries) != len(keys) {
		t.Fatal(len(deliveries), err)
	}
	r := store.SettleRequest{Stream: "n", Group: "g"}
	for _, d := range deliveries {
		settlement := how(d.Key)
		settlement.Lease = d.Lease
		r.Settlements = append(r.Settlements, settlement)
	}
	if _, err := other.Settle(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	return other
}

func TestEventsThatWereGivenBackAreBehindNobody(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.settleAll(t, []string{"a", "b", "c", "c"}, func(string) store.Settlement { return store.Settlement{Outcome: store.Release} })
	contains(t, s.ok("group", "info", "n", "g"), "4 events unfinished", "      1  c ", "has not started")
	if list := s.ok("pending", "n", "g"); strings.Count(list, "behind its key") != 1 {
		t.Errorf("only one event waits behind its key:\n%s", list)
	}
	contains(t, s.ok("pending", "n", "g", "--key", "c"), "behind its key")
}

func TestHoldsAreShown(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	other := s.settleAll(t, []string{"down", "down", "gone", "gone", "asked"}, func(key string) store.Settlement {
		return store.Settlement{Outcome: store.Release, Delay: time.Hour, Held: key != "asked"}
	})
	for _, process := range []string{"web-1", "web-2"} {
		hold := rheo.Hold{Kind: rheo.HoldKey, Key: "down", Reason: "no route", Since: time.Now()}
		if err := other.SaveHolds(t.Context(), "n", "g", process, []rheo.Hold{hold}, time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	contains(t, s.ok("group", "info", "n", "g"), `has an open circuit breaker for the key "down"`, "been failing since", "2  no route", "Fix the cause", "5 waiting for a time")
	contains(t, s.ok("group", "info", "n", "g", "--json"), `"consumer":"web-2"`, `"kind":"key"`)
	contains(t, s.ok("lag"), `has an open circuit breaker for the key "down"`)
	contains(t, strings.Join(strings.Fields(s.run("doctor").stdout), " "), `n/g has an open circuit breaker for the key "down"`, "no route", "retry-now n g")
	contains(t, s.ok("give-up", "n", "g", "--key", "gone", "--confirm"), "gave up 2 events")
	contains(t, s.ok("retry-now", "n", "g", "--key", "asked"), "0 events")
	contains(t, s.ok("retry-now", "n", "g"), "2 events")
}
