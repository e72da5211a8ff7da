package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRepairsSayWhatTheyCannotDo(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	now := time.Now()
	var lines strings.Builder
	for days := 10; days > 0; days-- {
		fmt.Fprintf(&lines, "{\"at\": %q}\n", now.Add(day/2-time.Duration(days)*day).Format(time.RFC3339))
	}
	s.ok("stream", "create", "n")
	s.ok("append", "n", writeFile(t, "events.ndjson", lines.String()), "--time", "at")
	s.ok("group", "create", "n", "g", "--start", "end")
	expectNote := func(command, want string) {
		t.Helper()
		r := s.run(strings.Fields(command)...)
		if r.code != exitDone || !strings.Contains(r.stderr, want) || want == "" && r.stderr != "" {
			t.Errorf("%s: got %+v, want the note %q", command, r, want)
		}
	}
	expectNote("replay n g --since 20d", "")
	expectNote("group seek n g end --confirm", "")
	s.ok("stream", "set", "n", "--max-age", "7d")
	s.ok("trim", "n")
	oldest := formatTime(now.Add(day/2 - 7*day))
	expectNote("replay n g --since 10d", " to "+oldest)
	expectNote("replay n g --since 10d --before 9d", "Retention has removed the events from")
	expectNote("replay n g --since 3d", "")
	expectNote("group seek n g 10d --confirm", " to "+oldest)
	expectNote("group seek n g beginning --confirm", "before "+oldest)
	expectNote("group seek n g 3d --confirm", "")
	expectNote("group seek n g end --confirm", "")
	expectNote("group pause n g --key c-3/*", "matched literally")
	expectNote("group pause n g --key c-3/17", "")
	expectNote("retry-now n g --key c-3/*", "matched literally")
}

func TestQuestionsNameTheRisksFirst(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n", "--max-age", "30d")
	s.ok("group", "create", "n", "dead", "--max-attempts", "1", "--ordering", "none")
	s.ok("group", "create", "n", "ordered", "--ordering", "key")
	s.ok("append", "n", writeFile(t, "old.ndjson", `{"at": "2020-01-01T00:00:00Z"}`), "--time", "at")
	s.run("consume", "n", "dead", "--drain", "--exec", "exit 1")
	s.ok("consume", "n", "ordered", "--drain")
	s.ok("trim", "n")
	s.ok("append", "n", writeFile(t, "new.ndjson", `{"k": "ann"}`), "--key", "k")
	s.run("consume", "n", "ordered", "--drain", "--exec", "exit 1")
	for command, want := range map[string]string{
		"group seek n ordered beginning": "Retention has removed the events before",
		"group seek n ordered end":       "has 1 unfinished event, and will skip",
		"group seek n dead beginning":    "has 1 dead letter",
		"discard n dead":                 "Retention has removed 1 of these events",
		"give-up n ordered --key ann":    "cannot restore the order",
		"erase n --key ann":              "will never get them",
		"stream delete n":                "2 unfinished events and 1 dead letter",
	} {
		r := s.run(strings.Fields(command)...)
		before, _, isAsked := strings.Cut(r.stderr, "add --confirm")
		if !isAsked || !strings.Contains(before, want) {
			t.Errorf("%s: got %+v, want %q before the question", command, r, want)
		}
	}
	contains(t, s.run("group", "seek", "n", "typo", "beginning").stderr, `no group "typo"`)
}
