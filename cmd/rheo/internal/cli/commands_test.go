package cli

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestMeasure appends the feed twice, consumes it with two groups, and compares a query with its own search.
func TestMeasure(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	onAnyStore(t, measure)
}

func measure(s *shellOf) {
	t := s.t
	file, quakes := feed(t)
	s.ok("stream", "create", "quakes", "--partitions", "4")
	s.ok("group", "create", "quakes", "archive", "--ordering", "none")
	s.ok("group", "create", "quakes", "alarms", "--max-attempts", "3", "--ordering", "none")
	var first, second appendResult
	s.json(&first, appendQuakes(file)...)
	s.json(&second, appendQuakes(file)...)
	if want := (appendResult{Stream: "quakes", Appended: 1707, Duplicates: 0}); first != want {
		t.Errorf("appended %+v, want %+v", first, want)
	}
	if want := (appendResult{Stream: "quakes", Appended: 0, Duplicates: 1707}); second != want {
		t.Errorf("appended again %+v, want %+v", second, want)
	}

	for _, group := range []string{"archive", "alarms"} {
		seen := ids(events(t, s.ok("consume", "quakes", group, "--until-empty")))
		if len(seen) != 1707 {
			t.Errorf("%s has seen %d IDs, want 1707", group, len(seen))
		}
		var info groupWithLimits
		s.json(&info, "lag", "quakes", group)
		if info.Lag != 0 || info.Unfinished != 0 || info.Stream != "quakes" || info.Name != group || len(info.Partitions) != 4 {
			t.Errorf("lag of %s: %+v", group, info)
		}
	}

	want := make(map[string]bool)
	for _, quake := range quakes {
		if mag, ok := quake["properties"].(map[string]any)["mag"].(float64); ok && mag >= 5 {
			want[quake["id"].(string)] = true
		}
	}
	got := ids(events(t, s.ok("query", "quakes", "--where", "payload.properties.mag>=5", "--json")))
	if len(want) != 39 || !maps.Equal(got, want) {
		t.Errorf("found %d, want the %d of %v", len(got), len(want), want)
	}
}

func TestQueryFlags(t *testing.T) {
	t.Parallel()
	onEach(t, checkQueryFlags)
}

func checkQueryFlags(s *shellOf) {
	t := s.t
	quakes := s.appendFeed()
	const from, to = 1517529600000, 1517616000000 // 2 February 2018
	var times []int64
	for _, quake := range quakes {
		p := quake["properties"].(map[string]any)
		if at := int64(p["time"].(float64)); at >= from && at < to && slices.Contains([]any{"us", "ak"}, p["net"]) {
			times = append(times, at)
		}
	}
	slices.Sort(times)
	slices.Reverse(times)
	var got []int64
	for _, e := range events(t, s.ok("query", "quakes", "--key", "us", "--key", "ak", "--since", "2018-02-02", "--before", "1517616000000",
		"--by-time", "--descending", "--limit", "20", "--json")) {
		got = append(got, e.Timestamp.UnixMilli())
	}
	if !slices.Equal(got, times[:20]) {
		t.Errorf("got %v, want %v", got, times[:20])
	}
	for _, e := range events(t, s.ok("query", "quakes", "--where", "partition in [1, 3]", "--where", "sequence > 2", "--where", "sequence <= 4", "--json")) {
		if e.Partition%2 != 1 || e.Sequence < 3 || e.Sequence > 4 {
			t.Errorf("%+v", e)
		}
	}
	table := s.ok("query", "quakes", "--where", "payload.properties.mag >= 6.4")
	if n := strings.Count(table, "\n"); n != 2 {
		t.Errorf("%d lines, want one for the titles and one for the event:\n%s", n, table)
	}
	contains(t, table, "PARTITION  SEQUENCE  TIME", "2018-02-06 15:50:42Z", "earthquake", "us1000chhc")
}

// TestJSON checks the names of the fields, because programs rely on them.
func TestJSON(t *testing.T) {
	t.Parallel()
	onEach(t, checkJSON)
}

func checkJSON(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "orders", "--partitions", "2")
	s.stdin = `{"n":1}`
	s.ok("append", "orders", "--partition", "1")
	s.ok("group", "create", "orders", "billing", "--max-attempts", "1", "--ordering", "partition")
	fields := func(args ...string) string {
		t.Helper()
		var value any
		s.json(&value, args...)
		return strings.Join(keysOf(value), " ")
	}
	const streamFields = "config config.partitions created_at events first id last name"
	const groupFields = "claimable config config.max_attempts config.max_retry_delay config.min_retry_delay config.ordering config.start created_at " +
		"dead_letters history history.complete history.filters history.filters.filter history.filters.number " +
		"id idle in_flight lag name not_reached oldest_unfinished partitions partitions.frontier partitions.in_flight partitions.lag " +
		"partitions.last partitions.not_reached partitions.partition partitions.ready partitions.retrying partitions.unfinished " +
		"partitions.waiting_for_key partitions.waiting_for_time ready retrying stream unfinished waiting_for_key waiting_for_time"
	diagnosedFields := strings.Replace(groupFields, " history ", " diagnosis diagnosis.findings diagnosis.findings.advice diagnosis.findings.cause "+
		"diagnosis.findings.detail diagnosis.findings.severity diagnosis.findings.summary diagnosis.keeps_up "+
		"diagnosis.may_give_up diagnosis.verdict_text history ", 1)
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"stream", "info", "orders"}, streamFields},
		{[]string{"stream", "list"}, streamFields},
		{[]string{"stream", "create", "orders"}, streamFields},
		{[]string{"group", "info", "orders", "billing"}, diagnosedFields},
		{[]string{"group", "list", "orders"}, diagnosedFields},
		{[]string{"group", "create", "orders", "billing"}, groupFields},
		{[]string{"lag", "orders", "billing"}, diagnosedFields},
		{[]string{"lag", "orders"}, diagnosedFields},
		{[]string{"lag"}, diagnosedFields},
		{[]string{"group", "seek", "orders", "billing", "beginning", "--confirm"}, groupFields},
		{[]string{"replay", "orders", "billing", "--since", "24h"}, "group replayed stream"},
		{[]string{"redrive", "orders", "billing"}, "group left redriven stream"},
		{[]string{"discard", "orders", "billing"}, "discarded group stream"},
		{[]string{"retry-now", "orders", "billing"}, "group retried stream"},
		{[]string{"give-up", "orders", "billing"}, "given_up group stream"},
		{[]string{"migrate"}, "ready store"},
	} {
		if got := fields(test.args...); got != test.want {
			t.Errorf("%v: %s, want %s", test.args, got, test.want)
		}
	}
	s.ok("consume", "orders", "billing", "--until-empty", "--exec", "exit 1")
	const letter = "attempts failed_at id key partition payload payload.n reason sequence stream timestamp type"
	if got := fields("dead-letters", "orders", "billing", "--each"); got != letter {
		t.Errorf("dead letter: %s, want %s", got, letter)
	}
	if got, want := fields("dead-letters", "orders", "billing"), "count first_failed_at last_failed_at reason"; got != want {
		t.Errorf("reasons of dead letters: %s, want %s", got, want)
	}
	s.ok("redrive", "orders", "billing")
	const pending = "attempts id key partition payload payload.n sequence stream timestamp type"
	if got := fields("pending", "orders", "billing"); got != pending {
		t.Errorf("pending event: %s, want %s", got, pending)
	}
	if got := s.ok("dead-letters", "orders", "billing", "--json"); got != "" {
		t.Errorf("no dead letters: %q", got)
	}
}

// keysOf lists the keys of a JSON value with their paths. For a list, these are the keys of its first element.
func keysOf(value any) []string {
	var keys []string
	switch v := value.(type) {
	case []any:
		if len(v) > 0 {
			return keysOf(v[0])
		}
	case map[string]any:
		for key, value := range v {
			keys = append(keys, key)
			for _, below := range keysOf(value) {
				keys = append(keys, key+"."+below)
			}
		}
	}
	slices.Sort(keys)
	return keys
}

func TestGroups(t *testing.T) {
	t.Parallel()
	onStores(t, newStores, checkGroups)
}

func checkGroups(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "n", "--partitions", "1")
	s.stdin = "1\n2\n3\n4\n5\n"
	s.ok("append", "n")
	payloads := func(group string) (found []string) {
		t.Helper()
		for _, e := range events(t, s.ok("consume", "n", group, "--until-empty")) {
			found = append(found, string(e.Payload))
		}
		return found
	}
	for start, want := range map[string]string{"beginning": "1 2 3 4 5", "end": "", "3": "4 5", "2000-01-01": "1 2 3 4 5", "9000-01-01": "", "1h": "1 2 3 4 5"} {
		s.ok("group", "create", "n", "from-"+start, "--start", start)
		if got := strings.Join(payloads("from-"+start), " "); got != want {
			t.Errorf("--start %s: %s, want %s", start, got, want)
		}
	}
	const group = "from-beginning"
	s.ok("replay", "n", group, "--where", "sequence >= 4")
	if got := strings.Join(payloads(group), " "); got != "4 5" {
		t.Errorf("replayed %s", got)
	}
	contains(t, s.ok("replay", "n", group, "--where", "payload in [2, 5]"), "2 events of stream n")
	if got := strings.Join(payloads(group), " "); got != "2 5" {
		t.Errorf("replayed %s", got)
	}
	id := events(t, s.ok("query", "n", "--limit", "1", "--json"))[0].ID
	s.ok("replay", "n", group, "--id", id)
	if got := strings.Join(payloads(group), " "); got != "1" {
		t.Errorf("replayed %s", got)
	}
	s.ok("replay", "n", group, "--since", "2000-01-01", "--where", "partition = 0")
	s.ok("consume", "n", group, "--limit", "2")
	if got := strings.Join(payloads(group), " "); got != "3 4 5" {
		t.Errorf("after --limit 2: %s", got)
	}
	contains(t, s.ok("group", "seek", "n", group, "4", "--confirm"), "1 event unfinished")
	if got := strings.Join(payloads(group), " "); got != "5" {
		t.Errorf("after seek: %s", got)
	}
	contains(t, s.ok("group", "list", "n"), "GROUP", "from-beginning", "from-end")
	contains(t, s.ok("group", "info", "n", group), "group from-beginning of stream n", "0 events unfinished", "FRONTIER")
	contains(t, s.ok("stream", "list"), "STREAM", "n")
	contains(t, s.ok("stream", "info", "n"), "5 events in 1 partition", "LAST SEQUENCE")
	contains(t, s.ok("lag", "n", group), "UNFINISHED", "LAG", "all")
	contains(t, s.ok("lag"), "STREAM", "from-beginning", "from-end")
}

// TestCreateAgain checks that creating what exists changes only what the flags say.
func TestCreateAgain(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		contains(s.t, s.ok("stream", "create", "n", "--partitions", "3"), "created stream n with 3 partitions")
		contains(s.t, s.ok("stream", "create", "n"), "stream n already exists, with 3 partitions")
		contains(s.t, s.ok("stream", "create", "n", "--partitions", "3"), "already exists")
		contains(s.t, s.ok("group", "create", "n", "g", "--max-attempts", "7", "--ordering", "none"), "created group g of stream n: 0 events unfinished")
		contains(s.t, s.ok("group", "create", "n", "g"), "group g of stream n already exists: 0 events unfinished")
		contains(s.t, s.ok("group", "create", "n", "g", "--max-retry-delay", "5m"), "changed group g of stream n")
		contains(s.t, s.ok("group", "info", "n", "g"), "7 attempts", "retries after 1s to 5m")
		s.refused(exitFailed, "MaxPerKey", "group", "create", "n", "g", "--ordering", "key", "--max-per-key", "2")
		contains(s.t, s.ok("group", "info", "n", "g"), "ordering none")
		contains(s.t, s.ok("group", "create", "n", "g", "--ordering", "partition"), "changed group g of stream n")
		contains(s.t, s.ok("group", "info", "n", "g"), "7 attempts", "ordering partition")
		s.refused(exitFailed, "add --ordering none", "group", "create", "n", "g", "--max-per-key", "2")
		contains(s.t, s.ok("group", "create", "n", "g", "--ordering", "none", "--max-per-key", "2"), "changed group g of stream n")
		s.refused(exitFailed, "conflict", "stream", "create", "n", "--partitions", "4")
	})
}

// TestTail reads events from a position, and continues where it has stopped.
func TestTail(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		t := s.t
		s.ok("stream", "create", "n", "--partitions", "2")
		s.stdin = `{"n":1}` + "\n" + `{"n":2}` + "\n" + `{"n":3}` + "\n" + `{"n":4}`
		s.ok("append", "n", "--id", "n")
		first := s.run("tail", "n", "--start", "beginning", "--limit", "2", "--json")
		_, position, ok := strings.Cut(first.stderr, "tail n --start ")
		if seen := events(t, first.stdout); len(seen) != 2 || !ok {
			t.Fatalf("%+v", first)
		}
		p := s.start("tail", "n", "--start", strings.TrimSpace(position), "--where", "payload.n != 5", "--json")
		lines, want := []string{p.line(), p.line()}, map[string]bool{"1": true, "2": true, "3": true, "4": true, "6": true}
		s.stdin = `{"n":5}` + "\n" + `{"n":6}`
		s.ok("append", "n", "--id", "n")
		lines = append(lines, p.line())
		if err := p.Process.Signal(os.Interrupt); err != nil {
			t.Fatal(err)
		}
		if _, code := p.rest(); code != exitDone {
			t.Errorf("exit %d\n%s", code, &p.stderr)
		}
		contains(t, p.stderr.String(), "To continue here:")
		if seen := ids(events(t, first.stdout+strings.Join(lines, "\n"))); !maps.Equal(seen, want) {
			t.Errorf("the two saw %v, want %v", seen, want)
		}
	})
}

func TestBench(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := &shellOf{t: t, store: "memory:"}
	var report benchReport
	s.json(&report, "bench", "--events", "200", "--batch-size", "1,10", "--callers", "1,2", "--time", "10s")
	var rows []string
	for _, r := range report.Results {
		rows = append(rows, r.Operation)
		if r.Events != 200 || r.EventsPerSecond <= 0 || r.Store != "memory" {
			t.Errorf("%+v", r)
		}
		if measured := r.P50Milliseconds != nil; measured != (r.Operation == "cycle" || r.Operation == "latency") {
			t.Errorf("%s has a latency: %v", r.Operation, measured)
		}
	}
	if got, want := strings.Join(rows, " "), "append append append append fetch+settle fetch+settle cycle cycle latency"; got != want {
		t.Errorf("rows %s, want %s", got, want)
	}
	contains(t, s.ok("bench", "--events", "10", "--callers", "1", "--batch-size", "2"), "EVENTS/S", "memory   latency")
}

func TestBenchOfStore(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	onAnyStore(t, func(s *shellOf) {
		kind, _, _ := strings.Cut(s.store, ":")
		contains(s.t, s.ok("bench", "--events", "20", "--callers", "2", "--batch-size", "3"), kind, "fetch+settle", "latency")
	})
}

func TestMigratePrint(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	contains(t, s.ok("migrate", "--print"), "file: has no schema")
	if r := s.run("stream", "list"); r.code != exitFailed {
		t.Errorf("migrate --print has created a store: %+v", r)
	}
	contains(t, s.ok("migrate"), "is ready")
	if got := s.ok("stream", "list", "--json"); got != "" {
		t.Errorf("streams: %s", got)
	}
}
