package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

func TestPausedKeyInOrderedPartition(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n", "--partitions", "1")
		s.ok("group", "create", "n", "g", "--ordering", "partition")
		s.stdin = `{"k":"ann "}` + "\n" + `{"k":"bob"}`
		s.ok("append", "n", "--key", "k")
		s.ok("group", "pause", "n", "g", "--key", "ann ", "--reason", "unpaid")
		contains(s.t, s.ok("lag"), `the key "ann " (paused)`, "also holds up the other keys in its partition")
		contains(s.t, s.ok("group", "info", "n", "g"), `"ann "  when resumed`)
		contains(s.t, s.ok("trace", "ann "), `key "ann "`)
	})
}

// A consumer defers the event of a paused key for a moment at a time, which says nothing about its next attempt.
func TestPendingNamesTheLongerWait(t *testing.T) {
	t.Parallel()
	now := time.Now()
	event := &rheo.PendingEvent{Until: now.Add(time.Minute)}
	for until, want := range map[time.Time]string{{}: "paused", now.Add(time.Hour): "paused", now.Add(time.Second): ""} {
		if got := (explainedLimit{"paused", until}).explain(event); got != want {
			t.Errorf("a pause until %v: got %q, want %q", until, got, want)
		}
	}
}

func TestTraceSaysHowToSeeEarlierEvents(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "n")
		s.stdin = strings.Repeat(`{"k":"ann"}`+"\n", 21)
		s.ok("append", "n", "--key", "k")
		contains(s.t, s.run("trace", "ann").stderr, "raise --limit, up to 500")
		if n := strings.Count(s.ok("trace", "--limit", "500", "ann"), "key ann"); n != 21 {
			s.t.Errorf("the trace has %d events", n)
		}
	})
}

func TestKeysShowTheirSpaces(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{"": "", "a b": "a b", "a ": `"a "`, " a": `" a"`, "a\u00a0": `"a\u00a0"`, `"a "`: `"\"a \""`} {
		if got := wording.Key(key); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := wording.QuoteKey(strings.Repeat("a", 200) + " "); len(got) > 70 || !strings.HasSuffix(got, `a "`) {
		t.Errorf("got %s", got)
	}
}
