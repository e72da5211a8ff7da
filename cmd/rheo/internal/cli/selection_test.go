package cli

import (
	"strings"
	"testing"
)

func TestUnsetVariablesChangeNothing(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	for _, args := range [][]string{
		{"erase", "n", "--key", "", "--confirm"},
		{"erase", "n", "--key", "alice", "--type=", "--confirm"},
		{"erase", "n", "--confirm", "--key", "--json"},
		{"erase", "n", "--since", "1h", "--confirm", "--store", ""},
		{"replay", "n", "g", "--id", ""},
		{"discard", "n", "g", "--reason", "", "--confirm"},
		{"redrive", "n", "g", "--reason", " "},
		{"give-up", "n", "g", "--reason", "--confirm"},
		{"retry-now", "n", "g", "--id", ""},
	} {
		if r := s.run(args...); r.code != exitUsage || !strings.Contains(r.stderr, "has no value") {
			t.Errorf("%q: exit %d: %s", args, r.code, r.stderr)
		}
	}
	contains(t, s.ok("query", "n", "--key", "", "--json"), `"sequence":1`)
	contains(t, s.ok("erase", "n", "--key=--json", "--confirm"), "erased 0 events")
	contains(t, s.ok("erase", "n", "--where", `key = ""`, "--confirm"), "erased 1 event")
}

func TestNoKeyIsBlamedWithoutOrder(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g", "--min-retry-delay", "1h", "--ordering", "none")
	s.stdin = `{"k":"alice"}` + "\n" + `{"k":"alice"}`
	s.ok("append", "n", "--key", "k")
	s.run("consume", "n", "g", "--limit", "2", "--exec", "exit 1")
	info := s.ok("group", "info", "n", "g")
	contains(t, info, "events waiting for a retry")
	if strings.Contains(info, "same key") {
		t.Error(info)
	}
}
