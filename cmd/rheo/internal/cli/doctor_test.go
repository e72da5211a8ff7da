package cli

import (
	"database/sql"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/storetest"
)

func decodeEach[T any](t *testing.T, lines string) (values []T) {
	t.Helper()
	for line := range strings.Lines(lines) {
		var value T
		if err := json.Unmarshal([]byte(line), &value); err != nil {
			t.Fatalf("%v in %s", err, line)
		}
		values = append(values, value)
	}
	return values
}

// findings is the output of rheo doctor.
type findings struct {
	t   *testing.T
	all database.Findings
}

func (s *shellOf) runDoctor() findings {
	s.t.Helper()
	r := s.run("doctor", "--json")
	found := findings{s.t, decodeEach[database.Finding](s.t, r.stdout)}
	if found.all.Has(database.Problem) != (r.code != exitDone) {
		s.t.Fatalf("exit %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	return found
}

func (found findings) expect(level database.Level, check, text string) database.Finding {
	found.t.Helper()
	for _, f := range found.all {
		if f.Level == level && f.Check == check && strings.Contains(f.Text, text) {
			return f
		}
	}
	found.t.Fatalf("no finding %s, %s, %q in %+v", level, check, text, found.all)
	return database.Finding{}
}

func TestDoctor(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	onStores(t, newStores, func(s *shellOf) {
		s.ok("stream", "create", "orders", "--partitions", "4", "--max-events", "100")
		s.ok("group", "create", "orders", "billing", "--ordering", "none")
		healthy := s.runDoctor()
		healthy.expect(database.OK, "schema", "1 stream and 1 group")
		healthy.expect(database.Note, "groups", "orders/billing has no consumer")
		for _, f := range healthy.all {
			if f.Level != database.OK && f.Check != "durability" && f.Cause != "no_consumer" { // the servers and directories of tests are made for speed
				s.t.Errorf("a healthy store: %+v", f)
			}
		}

		s.stdin = strings.Repeat(`{"shop":"acme"}`+"\n", hotEvents)
		s.ok("append", "orders", "--key", "shop")
		s.createOne(s.t)
		s.ok("consume", "n", "g", "--limit", "1", "--exec", "exit 65")
		s.ok("group", "pause", "orders", "billing", "--reason", "bank is down")
		found := s.runDoctor()
		contains(s.t, found.expect(database.Warning, "groups", "bank is down").Command, "group resume orders billing")
		found.expect(database.Warning, "retention", "orders keeps 900 events beyond its limit, because the group billing")
		found.expect(database.Warning, "partitions", `100% of the events. The key "acme" has 200 of its latest 200`)
		letters := found.expect(database.Warning, "dead letters", "n/g has 1 dead letter from the last 24 hours")
		contains(s.t, letters.Command, "dead-letters n g")

		_, advised, _ := strings.Cut(found.expect(database.Note, "retention", "n has 1 event and no limit").Command, quoteWord(s.store))
		s.ok(strings.Fields(advised)...)
		r := s.runInTerminal("doctor", "--strict")
		if r.code != exitFailed || strings.Contains(r.stdout, "no limit") {
			s.t.Errorf("exit %d\n%s", r.code, r.stdout)
		}
		contains(s.t, s.run("doctor").stdout, letters.Text+"\n") // in a pipe, a finding is one line
		for line := range strings.SplitSeq(r.stdout, "\n") {
			if utf8.RuneCountInString(line) > 80 && !strings.Contains(line, s.store) {
				s.t.Errorf("too long: %s", line)
			}
		}
	})
}

func TestDoctorSeesThatRetentionIsBehind(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "orders", "--max-events", "100")
	s.stdin = strings.Repeat("{}\n", manyRemovable+100)
	s.ok("append", "orders")
	behind := s.runDoctor().expect(database.Warning, "retention", "orders keeps 10,000 events beyond its limit that no group needs")
	contains(t, behind.Command, "trim orders")
	s.ok("trim", "orders")
	s.runDoctor().expect(database.Note, "retention", "no consumer")
}

// These states take hours, or a million events, to come about.
func TestDoctorOnOldStreams(t *testing.T) {
	t.Parallel()
	d := &doctor{app: new(app), streams: []streamState{
		{rheo.StreamInfo{Name: "even", Events: 7000, Last: []int64{2000, 5000}, Config: rheo.StreamConfig{MaxAge: time.Hour}}, nil},
		{rheo.StreamInfo{Name: "s", Events: largeStream, Last: []int64{largeStream}}, nil},
	}}
	found := findings{t: t}
	for _, check := range d.listStreamChecks() {
		if check.Name == "retention" || check.Name == "partitions" { // the others ask the store
			found.all = append(found.all, check.Run(t.Context())...)
		}
	}
	unlimited := found.expect(database.Warning, "retention", "s has 1,000,000 events and no limit")
	contains(t, unlimited.Advice, "rebuild a read model")
	found.expect(database.Note, "retention", "even has a limit, but no consumer")
	found.expect(database.OK, "partitions", "")
}

func TestDoctorReportsAbandonedGroupsOnce(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.ok("stream", "create", "orders", "--max-events", "1", "--abandoned-after", "1h")
	s.ok("stream", "create", "audit")
	createOldGroups(s, "orders", "pod-1", "pod-2", "pod 3")
	createOldGroups(s, "audit", "archive")       // retention would still wait for this one
	s.ok("trim", "orders")                       // the old groups miss an event
	s.ok("group", "create", "orders", "billing") // it has no consumer either, but is too new to be abandoned

	found := s.runDoctor()
	found.expect(database.Problem, "groups", "audit/archive has no consumer")
	abandoned := found.expect(database.Problem, "groups", "3 groups are abandoned")
	for _, f := range found.all {
		if strings.Contains(f.Text, "pod") {
			t.Errorf("reported again: %+v", f)
		}
	}
	contains(t, abandoned.Command, "group delete orders 'pod 3'\n", "group delete orders pod-1\n", "group delete orders pod-2")

	s.ok("group", "delete", "orders", "pod-1", "--confirm")
	s.ok("group", "delete", "orders", "pod-2", "--confirm")
	s.runDoctor().expect(database.Problem, "groups", "1 group is abandoned")
}

// createOldGroups creates groups that have had two events but no consumer for two hours.
func createOldGroups(s *shellOf, stream string, names ...string) {
	s.t.Helper()
	db, err := sql.Open("sqlite", strings.TrimPrefix(s.store, "sqlite:"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer db.Close()
	clock := storetest.NewClock()
	clock.Advance(time.Since(clock.Now()) - 2*time.Hour)
	store := sqlitestore.New(db, &sqlitestore.Options{Clock: clock})
	defer store.Close()
	old := rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream(stream)
	for _, name := range names {
		if _, err := old.EnsureGroup(s.t.Context(), name, nil); err != nil {
			s.t.Fatal(err)
		}
	}
	event := rheo.Event{Key: "alice", Timestamp: clock.Now()}
	if _, err := old.Append(s.t.Context(), event, event); err != nil {
		s.t.Fatal(err)
	}
}

func TestDoctorOnSQLite(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.runDoctor().expect(database.Problem, "schema", "there is no store")
	s.ok("migrate")
	execute := func(statements string) {
		t.Helper()
		db, err := sql.Open("sqlite", strings.TrimPrefix(s.store, "sqlite:"))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		if _, err := db.Exec(statements); err != nil {
			t.Fatal(err)
		}
	}
	execute("DROP INDEX rheo_events_by_time; PRAGMA journal_mode = DELETE")
	found := s.runDoctor()
	execute(found.expect(database.Problem, "indexes", "(stream_id, timestamp)").Command)
	found.expect(database.Problem, "settings", "run PRAGMA journal_mode = WAL")
	execute("PRAGMA journal_mode = WAL")
	found = s.runDoctor()
	found.expect(database.OK, "indexes", "")
	found.expect(database.OK, "store", "")
}

func TestDoctorAndProveWithoutServer(t *testing.T) {
	t.Parallel()
	for _, store := range []string{
		"postgres://u:s3cret@127.0.0.1:1/db", "redis://u:s3cret@127.0.0.1:1", "mongodb://u:s3cret@127.0.0.1:1/db?serverSelectionTimeoutMS=200",
	} {
		for _, command := range []string{"doctor", "prove"} {
			r := (&shellOf{t: t, store: store}).run(command)
			contains(t, r.stdout+r.stderr, "Check the URL", "until this is fixed")
			if r.code != exitFailed || strings.Contains(r.stdout+r.stderr, "s3cret") {
				t.Errorf("%s %s: %+v", command, store, r)
			}
		}
	}
}

func TestEachKindOfStoreHasADatabase(t *testing.T) {
	t.Parallel()
	for scheme := range storeKinds {
		db, err := openDatabase(t.Context(), request{scheme: scheme}, nil)
		if err == nil {
			must(t, db.Close(t.Context()))
		} else if strings.Contains(err.Error(), "cannot be checked") {
			t.Error(err)
		}
	}
}
