//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func TestIndexKeys(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "accounts", "--index-keys")
		contains(s.t, s.ok("stream", "info", "accounts"), "has an index by key")
		s.ok("stream", "create", "plain")
		contains(s.t, s.run("stream", "create", "plain", "--index-keys").stderr, "leave out --index-keys")
	})
}

// The first event of a key fails until the other key is finished. Later events of its key wait for it.
func TestExecKeepsKeysInOrder(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g", "--ordering", "key", "--min-retry-delay", "10ms")
		s.stdin = strings.Repeat(`{"k":"a"}`+"\n", 3) + strings.Repeat(`{"k":"b"}`+"\n", 2)
		s.ok("append", "n", "--key", "k")
		log := filepath.Join(s.t.TempDir(), "log")
		s.ok("consume", "n", "g", "--until-empty", "--concurrency", "4", "--exec",
			`log='`+log+`'; [ $RHEO_SEQUENCE != 1 ] || grep -qs b5 "$log" && printf '%s ' $RHEO_KEY$RHEO_SEQUENCE >> "$log"`)
		if got, err := os.ReadFile(log); string(got) != "b4 b5 a1 a2 a3 " {
			s.t.Errorf("the commands have succeeded in the order %q, %v", got, err)
		}
	})
}

func TestGroupInfoNamesProcesses(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g")
	s.stdin = "1\n2\n3"
	s.ok("append", "n")
	_, db := s.sqliteFile()
	other := sqlitestore.New(db, nil)
	defer other.Close()
	for process, events := range map[string]int{"web-1": 2, "web-2": 1} {
		r := store.FetchRequest{Stream: "n", Group: "g", Consumer: process, Max: events, LeaseDuration: time.Hour}
		if _, _, err := other.Fetch(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	contains(t, s.ok("group", "info", "n", "g"), `
processes with events in flight:
PARTITION  IN FLIGHT  PROCESS
        0          2  web-1
        0          1  web-2
`)
}

func TestWaitsAreToldApart(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "ordered", "--ordering", "key")
	s.ok("group", "create", "n", "unordered", "--ordering", "none")
	s.stdin = strings.Repeat(`{"k":"down"}`+"\n", 7) + strings.Repeat(`{"k":"later"}`+"\n", 2)
	s.ok("append", "n", "--key", "k")
	_, db := s.sqliteFile()
	other := sqlitestore.New(db, nil)
	defer other.Close()
	// Each letter settles one event: it fails, is deferred, or is given back.
	for group, letters := range map[string]string{"ordered": "f------p-", "unordered": "fffffppp-"} {
		deliveries, _, err := other.Fetch(t.Context(), store.FetchRequest{Stream: "n", Group: group, Max: 9, LeaseDuration: time.Hour})
		if err != nil || len(deliveries) != len(letters) {
			t.Fatal(len(deliveries), err)
		}
		r := store.SettleRequest{Stream: "n", Group: group}
		for i, d := range deliveries {
			r.Settlements = append(r.Settlements, map[byte]store.Settlement{
				'f': {Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "no route"},
				'p': {Lease: d.Lease, Outcome: store.Release, Delay: time.Hour},
				'-': {Lease: d.Lease, Outcome: store.Release},
			}[letters[i]])
		}
		if _, err := other.Settle(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	contains(t, s.ok("group", "info", "n", "ordered"), "2 waiting for a time", "7 waiting for their key", "  6  down ", "is deferred", "1          6  down  no route")
	contains(t, s.ok("pending", "n", "ordered"), "no route", "waits behind its key", "deferred without a failure")
	contains(t, s.ok("group", "info", "n", "unordered"), "1 ready", "8 waiting for a time", `
keys whose events fail:
FAILED  NOT TRIED  KEY   REASON
     5          2  down  no route
`)
}
