package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestCopy moves a stream from each kind of store to files with more partitions, and back.
func TestCopy(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	onStores(t, newStores, checkCopy)
}

func checkCopy(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "n", "--partitions", "2", "--max-age", "30d")
	s.ok("group", "create", "n", "g", "--ordering", "key", "--min-retry-delay", "1h")
	appendLines := func(to *shellOf, stream string, ids ...string) string {
		to.stdin = ""
		for _, id := range ids {
			to.stdin += `{"id":"` + id + `","k":"` + id[:1] + `"}` + "\n"
		}
		return to.ok("append", stream, "--id", "id", "--key", "k")
	}
	appendLines(s, "n", "a1", "b1", "c1", "d1", "e1")
	s.ok("consume", "n", "g", "--limit", "5", "--exec", `case $RHEO_KEY in b|c) echo no card >&2; exit 1;; esac`)
	s.ok("give-up", "n", "g", "--id", "c1", "--confirm")
	appendLines(s, "n", "b2", "a2", "e2")
	s.ok("append", "n", "--key", "k", "--delay", "1h")
	s.ok("erase", "n", "--key", "e", "--confirm")

	files := newShell(t)
	contains(t, s.ok("copy", "n", "--to", files.store, "--partitions", "5"), "copied 6 events, 2 scheduled events, 2 erased IDs, 1 group and 1 dead letter")
	contains(t, s.ok("copy", "n", "--to", files.store, "--compare"), "are equal")
	files.ok("copy", "n", "--to", s.store, "--as", "back")
	contains(t, files.ok("copy", "n", "--to", s.store, "--as", "back", "--compare"), "are equal")

	contains(t, s.ok("dead-letters", "back", "g", "--each"), "c1", "no card")
	contains(t, s.ok("pending", "back", "g"), "b1", "no card")
	contains(t, appendLines(s, "back", "e1", "e2"), "appended 0 events")
	contains(t, s.ok("consume", "back", "g", "--limit", "1"), `"a2"`)
	s.ok("retry-now", "back", "g")
	var got []string
	for line := range strings.Lines(s.ok("consume", "back", "g", "--until-empty", "--exec", "echo $RHEO_ID")) {
		got = append(got, strings.TrimSpace(line))
	}
	if want := []string{"b1", "b2"}; !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
	files.refused(exitFailed, "the target is in use", "copy", "n", "--to", s.store, "--as", "back")
}

func TestCopyFollows(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.createOne(t)
	s.refused(exitUsage, "say where to copy", "copy", "n")
	s.refused(exitFailed, "the source itself", "copy", "n", "--to", s.store)
	follower := s.start("copy", "n", "--as", "m", "--follow")
	s.ok("append", "n")
	await.Within(t, patience, "both events are copied", func() bool { return strings.Count(s.run("query", "m", "--json").stdout, "\n") == 2 })
	if err := follower.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	lines, code := follower.rest()
	if code != exitDone {
		t.Errorf("exit %d: %s", code, &follower.stderr)
	}
	contains(t, strings.Join(lines, "\n"), "copied 2 events", "without --follow")
	s.refused(exitFailed, `the target has no group "g"`, "copy", "n", "--as", "m", "--compare")
	contains(t, s.ok("copy", "n", "--as", "m"), "copied 0 events and 1 group")
}
