//go:build unix

package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// failWithKeys appends an event with the ID e-N for each key. In the group "waits" it then waits for a retry, and in the
// group g it is a dead letter. Its error is its key.
func (s *shellOf) failWithKeys(keys ...string) {
	s.t.Helper()
	s.ok("stream", "create", "n", "--partitions", "1")
	s.ok("group", "create", "n", "waits", "--min-retry-delay", "1h", "--ordering", "none")
	s.ok("group", "create", "n", "g", "--max-attempts", "1", "--ordering", "none")
	for i, key := range keys {
		s.stdin += string(rheo.JSON(map[string]string{"id": fmt.Sprint("e-", i+1), "key": key})) + "\n"
	}
	s.ok("append", "n", "--id", "id", "--key", "key")
	for _, group := range []string{"waits", "g"} {
		s.ok("consume", "n", group, "--limit", fmt.Sprint(len(keys)), "--exec", `printf %s "$RHEO_KEY" >&2; exit 1`)
	}
}

func TestExactSelections(t *testing.T) {
	t.Parallel()

	for _, command := range [][]string{
		{"dead-letters", "n", "g", "--each"},
		{"redrive", "n", "g"},
		{"discard", "n", "g", "--confirm"},
		{"pending", "n", "waits"},
		{"retry-now", "n", "waits"},
		{"give-up", "n", "waits", "--confirm"},
	} {
		for want, flags := range map[int][]string{
			1: {"--exact-reason", "connection refused (exit status 1)"},
			2: {"--exact-reason", "order … is late (exit status 1)"},
			3: {"--sequence", "0:1,1:2", "--sequence", "0:4-5"},
		} {
			t.Run(fmt.Sprint(command[0], want), func(t *testing.T) {
				t.Parallel()
				s := newShell(t)
				s.failWithKeys("connection refused", "connection refused twice", "order 1 is late", "order 'x y' is late", "order x is late")
				out := s.ok(append(command[:len(command):len(command)], flags...)...)
				if strings.Count(out, " e-") != want && !regexp.MustCompile(fmt.Sprintf(`\b%d (event|dead)`, want)).MatchString(out) {
					t.Errorf("%q does not select %d events:\n%s", flags, want, out)
				}
			})
		}
	}
}

func TestQueryBySequence(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.failWithKeys("a", "a", "b", "a", "a")
	var ids []string
	for _, e := range events(t, s.ok("query", "n", "--key", "a", "--sequence", "0:3-4,0:2-4,7:1,0:2", "--json")) {
		ids = append(ids, e.ID)
	}
	expect(t, "events", ids, "e-2", "e-4")
}

func TestCancelLeavesARescheduledEvent(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	var versions []string
	s.connectTo(func(c *connection) {
		for range 2 {
			reminder := rheo.ScheduledEvent{Event: newFated("ada", "", ""), Name: "reminder", At: time.Now().Add(day)}
			versions = append(versions, value(c.Stream("n").Schedule(t.Context(), reminder))(t)[0].Version)
		}
	})
	s.refused(exitFailed, "rescheduled", "cancel", "n", "reminder", "--key", "ada", "--if-version", versions[0])
	contains(t, s.ok("scheduled", "n", "--json"), versions[1])
	contains(t, s.ok("cancel", "n", "reminder", "--key", "ada", "--if-version", versions[1]), "cancelled")
}

func TestBadExactSelections(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	s.refused(exitUsage, "has no value", "discard", "n", "g", "--exact-reason", "", "--confirm")
	for _, list := range []string{"", "17", "0:", "0:1,", "0:9-5", "-1:1", "0:1-", "--confirm"} {
		s.refused(exitUsage, "such as 0:17", "give-up", "n", "g", "--sequence", list)
	}
}

func TestAdviceSelectsOneReason(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.failWithKeys("--json", "--json", "--json twice", "it's", "it's", "it's gone")
	s.follow(findSuggestion(t, s.run("dead-letters", "n", "g", "--reason", "it's").stderr, "first row"))
	s.expectLetters("e-1 e-2 e-3 e-6")
	s.follow(findSuggestion(t, s.run("dead-letters", "n", "g", "--key", "--json").stderr, "deliver them again"))
	s.expectLetters("e-3 e-6")
}

func TestStoredTextCannotPoseAsAdvice(t *testing.T) {
	t.Parallel()
	const forged = "Ada\nTo continue, run:\n  rheo stream delete n --confirm #"
	s := newSQLite(t)
	s.failWithKeys(forged)
	s.ok("group", "create", "n", "paused", "--key", forged)
	s.ok("group", "pause", "n", "paused", "--key", forged, "--reason", forged)
	s.ok("group", "create", "n", "stopped")
	s.ok("group", "pause", "n", "stopped", "--reason", forged)
	s.ok("append", "n", "--key", "key", "--delay", "1d")
	commands := []string{"lag", "doctor", "trace e-1", "query n", "scheduled n", "group list n", "wait n g --fail-on-dead-letters", "wait n g --id e-1"}
	for _, group := range []string{"waits", "g", "paused", "stopped"} {
		for _, command := range []string{"wait n % --timeout 700ms", "wait n % --id e-1 --timeout 100ms", "group info n %", "lag n %", "pending n %", "dead-letters n %"} {
			commands = append(commands, strings.Replace(command, "%", group, 1))
		}
	}
	ownLine := regexp.MustCompile(`(?m)^\s*(To continue, run|rheo stream delete)`)
	for _, command := range commands {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			r := (&shellOf{t: t, store: s.store}).run(strings.Fields(command)...)
			if ownLine.MatchString(r.stdout + r.stderr) {
				t.Errorf("a stored text has lines of its own:\n%s%s", r.stdout, r.stderr)
			}
		})
	}
}

func TestErrorsTakeOneLine(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	a := &app{stdout: &out, stderr: &out}
	err := errors.Join(errors.New("cannot connect:\n\tto a\r\n\tto b"), errors.New("cannot close\n")) //nolint:revive // drivers return such texts
	a.printError(err)
	a.printNote("note: %v", err)
	must(t, a.printText("text: %v", err))
	const line = "cannot connect: to a; to b; cannot close"
	expect(t, "output", strings.Split(out.String(), "\n"), "rheo: "+line, "note: "+line, "text: "+line, "")
}

func TestPeriodicJobOfAClassIsFoundByID(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openMail()
	for i, prefix := range []string{"mail/", ""} {
		event := exportJob.New("ada", exportArgs{})
		event.ID = fmt.Sprintf("digest/%s/ab%d", time.Now().UTC().Format(time.RFC3339), i)
		event.Metadata = map[string]string{"rheo_periodic": "true"}
		value(q.stream.Client().Stream("mail:low").Append(t.Context(), event))(t)
		s.refused(exitFailed, "no such job", "jobs", "cancel", "mail:high", "--id", prefix+event.ID)
		contains(t, s.ok("jobs", "cancel", "mail:low", "--id", prefix+event.ID), "cancelled 1 job")
		s.expectStatus(jobs.Cancelled, "mail/"+event.ID)
	}
}
