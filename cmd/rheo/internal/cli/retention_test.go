package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/store"
)

// TestLimits sets and removes the limits of a stream, and trims it.
func TestLimits(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		contains(s.t, s.ok("stream", "create", "n", "--max-events", "3"), "created stream n with 1 partition")
		s.ok("group", "create", "n", "slow")
		s.stdin = "1\n2\n3\n4\n5"
		s.ok("append", "n")
		r := s.run("trim", "n")
		contains(s.t, r.stdout, "removed 0 events")
		contains(s.t, r.stderr, "group slow has not finished them: 2 events")
		s.ok("group", "seek", "n", "slow", "end", "--confirm")
		contains(s.t, s.ok("trim", "n"), "removed 2 events from stream n")
		contains(s.t, s.ok("stream", "info", "n"), "3 events in 1 partition", "keeps 3 events", "FIRST SEQUENCE")
		contains(s.t, s.ok("stream", "create", "n", "--max-events", "none", "--max-age", "30d", "--abandoned-after", "90d"), "changed the limits of stream n")
		contains(s.t, s.ok("stream", "info", "n"), "keeps events for 30 days; ignores groups that had no consumer for 90 days")
		s.ok("stream", "create", "n", "--max-age", "none")
		contains(s.t, s.run("trim", "n").stderr, "stream set n --max-age 30d")
		s.refused(exitUsage, "none", "stream", "create", "n", "--max-age", "soon")
	})
}

func TestRetentionWithWaitingEvents(t *testing.T) {
	t.Parallel()
	start := func(waiting int) *shellOf {
		s := newSQLite(t)
		keys := slices.Concat(slices.Repeat([]string{"slow"}, waiting), slices.Repeat([]string{"fast"}, 20))
		s.settleAll(t, keys, func(key string) store.Settlement {
			if key == "slow" {
				return store.Settlement{Outcome: store.Release, Delay: time.Hour}
			}
			return store.Settlement{Outcome: store.Acknowledge}
		})
		s.ok("stream", "set", "n", "--max-events", "5")
		return s
	}
	one := start(1)
	contains(t, one.ok("trim", "n"), "removed 16 events")
	contains(t, one.ok("stream", "info", "n"), "5 events in 1 partition", "also has 1 older event outside the log, waiting or dead-lettered")
	one.runDoctor().expect(database.OK, "retention", "no group keeps older events")

	many := start(10)
	contains(t, many.run("trim", "n").stderr, "over a tenth of them wait in group g: 25 events")
	found := many.runDoctor().expect(database.Warning, "retention", "n keeps 25 events beyond its limit, because more than a tenth of them wait in the group g")
	contains(t, found.Command, "pending n g")
}

// TestGroupFilter gives a group a filter, and changes its settings.
func TestGroupFilter(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "even", "--where", "payload in [2, 4]")
		s.stdin = "1\n2\n3\n4\n5"
		s.ok("append", "n")
		var got []string
		for _, e := range events(s.t, s.ok("consume", "n", "even", "--until-empty")) {
			got = append(got, string(e.Payload))
		}
		if text := strings.Join(got, " "); text != "2 4" {
			s.t.Errorf("the group got %s", text)
		}
		contains(s.t, s.ok("group", "create", "n", "even", "--max-attempts", "none"), "changed group even of stream n")
		contains(s.t, s.ok("group", "info", "n", "even"), "any number of attempts", `"field":"payload"`)
	})
}

func TestDelete(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.ok("group", "create", "n", "g")
		s.stdin = "1\n2"
		s.ok("append", "n")
		s.refused(exitUsage, "2 events unfinished and 0 dead letters; to do it, add --confirm", "group", "delete", "n", "g")
		contains(s.t, s.ok("group", "delete", "n", "g", "--confirm"), "deleted group g of stream n")
		s.refused(exitFailed, `has no group "g"`, "group", "delete", "n", "g", "--confirm")
		s.refused(exitUsage, "2 events and 0 groups for good", "stream", "delete", "n")
		contains(s.t, s.ok("stream", "delete", "n", "--confirm"), "deleted stream n with 2 events")
		s.refused(exitFailed, `there is no stream "n"`, "stream", "info", "n")
	})
}

func TestErase(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.stdin = `{"who":"ada"}` + "\n" + `{"who":"bob"}` + "\n" + `{"who":"ada"}`
		s.ok("append", "n", "--key", "who")
		s.refused(exitUsage, "say which events", "erase", "n")
		s.refused(exitUsage, "erases 2 events of stream n for good", "erase", "n", "--key", "ada")
		contains(s.t, s.ok("erase", "n", "--where", "payload.who = ada", "--confirm"), "erased 2 events of stream n")
		if left := events(s.t, s.ok("query", "n", "--json")); len(left) != 1 || left[0].Key != "bob" {
			s.t.Errorf("left: %+v", left)
		}
	})
}

// TestExport moves events to another store, twice.
func TestExport(t *testing.T) {
	t.Parallel()
	onStores(t, newStores, func(s *shellOf) {
		t := s.t
		s.appendFeed()
		file := filepath.Join(t.TempDir(), "quakes.ndjson.gz")
		contains(t, s.ok("export", "quakes", file), "exported 1,707 events of stream quakes to "+file)
		all := s.ok("query", "quakes", "--json")
		if info, err := os.Stat(file); err != nil || info.Size() > int64(len(all)/3) {
			t.Errorf("the file is not compressed: %+v, %v", info, err)
		}
		other := newShell(t)
		other.ok("stream", "create", "other")
		other.refused(exitFailed, `there is no stream "quakes"`, "import", "quakes", file)
		other.ok("stream", "create", "quakes", "--partitions", "4")
		var first, second appendResult
		other.json(&first, "import", "quakes", file)
		other.json(&second, "import", "quakes", file)
		if first != (appendResult{Stream: "quakes", Appended: 1707, Duplicates: 0}) || second != (appendResult{Stream: "quakes", Appended: 0, Duplicates: 1707}) {
			t.Errorf("imported %+v, then %+v", first, second)
		}
		if other.ok("query", "quakes", "--json") != all {
			t.Error("the imported events differ")
		}
		other.refused(exitFailed, "for other JSON, use rheo append", "import", "quakes", writeFile(t, "lines", `{"n":1}`))
	})
}

// TestImportPartitions imports events from a pipe: into the partitions that they had, or by their keys.
func TestImportPartitions(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "old", "--partitions", "2")
	s.ok("stream", "create", "kept", "--partitions", "2")
	s.ok("stream", "create", "new")
	for _, partition := range []string{"0", "1"} {
		s.stdin = `{"key":"same"}`
		s.ok("append", "old", "--key", "key", "--partition", partition)
	}
	s.stdin = s.ok("export", "old", "-")
	s.ok("import", "kept", "--keep-partitions")
	s.ok("import", "new")
	for stream, want := range map[string][]int{"kept": {0, 1}, "new": {0, 0}} {
		var got []int
		for _, e := range events(t, s.ok("query", stream, "--json")) {
			got = append(got, e.Partition)
		}
		if !slices.Equal(got, want) {
			t.Errorf("partitions of stream %s: %v, want %v", stream, got, want)
		}
	}
	s.refused(exitFailed, "you can repeat the import", "import", "new", "--keep-partitions")
}

func TestExportUnderOtherNames(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	file := filepath.Join(t.TempDir(), "n.ndjson")
	contains(t, s.run("export", "n", file).stderr, "compressed with gzip", "--plain")
	if r := s.run("export", "n", file, "--plain"); r.code != exitDone || r.stderr != "" {
		t.Errorf("%+v", r)
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != s.ok("query", "n", "--json") {
		t.Errorf("%q, %v", text, err)
	}
	s.stdin = "\n{\"id\":\"a\",\"key\":\"Zo\xeb\",\"payload\":1}"
	s.refused(exitFailed, "<stdin>:2: the text is not valid UTF-8", "import", "n")
	s.ok("import", "n", "--encoding", "windows-1252")
	contains(t, s.ok("query", "n", "--key", "Zoë", "--json"), `"id":"a"`)
}
