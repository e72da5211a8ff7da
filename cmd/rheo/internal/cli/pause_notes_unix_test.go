//go:build unix

package cli

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

const annIsPaused = `The key "ann" is paused`

// failAnn leaves the key ann with an event that waits an hour for its retry, and bob with a dead letter.
func (s *shellOf) failAnn() {
	s.ok("stream", "create", "n", "--partitions", "1")
	s.ok("group", "create", "n", "g", "--min-retry-delay", "1h")
	s.stdin = `{"k":"ann"}`
	s.ok("append", "n", "--key", "k")
	s.ok("consume", "n", "g", "--drain", "--exec", "exit 1")
	s.stdin = `{"k":"bob"}`
	s.ok("append", "n", "--key", "k")
	s.ok("consume", "n", "g", "--drain", "--exec", "exit 65")
}

func TestCommandsNamePauses(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.failAnn()
	contains(t, s.run("group", "info", "n", "g").stderr, "to try them now")
	s.ok("group", "pause", "n", "g", "--key", "ann")
	info := s.run("group", "info", "n", "g")
	contains(t, info.stderr, annIsPaused)
	lacks(t, info.stdout+info.stderr, "retry-now")
	lacks(t, s.run("dead-letters", "n", "g").stderr, "paused")
	contains(t, s.run("give-up", "n", "g").stderr, annIsPaused)
	contains(t, s.run("retry-now", "n", "g", "--key", "bob").stdout, "at once")
	for _, command := range [][]string{
		{"retry-now", "n", "g"},
		{"retry-now", "n", "g", "--key", "ann"},
		{"replay", "n", "g", "--since", "1h"},
		{"group", "seek", "n", "g", "beginning", "--confirm"},
		{"group", "resume", "n", "g"},
	} {
		r := s.run(command...)
		contains(t, r.stderr, annIsPaused, "group resume n g --key ann")
		lacks(t, r.stdout, "at once")
	}
	purge := s.run("give-up", "n", "g", "--key", "ann", "--confirm").stderr
	contains(t, purge, "keep it paused")
	lacks(t, purge, "group pause", "group resume")

	s.ok("group", "pause", "n", "g")
	contains(t, s.run("retry-now", "n", "g").stderr, "The group is paused", "group resume n g\n")
}

func TestJobRetryNamesPauses(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openQueue("exports")
	id := q.insert("ann", exportArgs{})
	q.work()
	s.ok("group", "pause", "exports", "workers", "--key", "ann")
	contains(t, s.run("jobs", "retry", id).stderr, annIsPaused)
	contains(t, s.run("jobs", "--key", "ann ").stderr, `Some jobs have the text "ann" at key`)
	contains(t, s.run("jobs", "cancel", "--key", "ann ").stderr, "--key ann\n")

	q.insertEvent(rheo.Event{Key: "ada"}, time.Hour)
	contains(t, s.run("scheduled", "exports", "--key", "ada ").stderr, "Some scheduled events", "--key ada\n")
	later := time.Now().UTC().Add(2 * time.Hour).Format("15:04Z")
	contains(t, s.ok("scheduled", "exports", "--before", later), "ada")
}

func TestListsHintAtStraySpace(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.failAnn()
	for _, command := range []string{"pending", "retry-now", "give-up"} {
		contains(t, s.run(command, "n", "g", "--key", "ann ").stderr, `Some pending events have the text "ann" at key`, "--key ann\n")
	}
	contains(t, s.run("dead-letters", "n", "g", "--key", "bob ").stderr, "Some dead letters", "--key bob\n")
	contains(t, s.run("dead-letters", "n", "g", "--key", "bob ", "--each").stderr, "--key bob\n")
	lacks(t, s.run("dead-letters", "n", "g", "--key", "ann ").stderr, "--key")
	contains(t, s.run("trace", "ann ").stderr, "trace ann\n")
	contains(t, s.run("group", "pause", "n", "g", "--key", "ann ").stderr, "ends with a space")
}
