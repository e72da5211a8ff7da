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
