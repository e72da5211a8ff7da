package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// failTwice leaves four dead letters in the group g of the stream n, whose events are all eleven hours old. It returns a
// time after early-1 and early-2 failed, and not after late-1 and late-2 did.
func (s *shellOf) failTwice() (between string) {
	s.ok("stream", "create", "n")
	s.ok("group", "create", "n", "g")
	at := time.Now().Add(-11 * time.Hour).Format(time.RFC3339)
	for _, name := range []string{"early", "late"} {
		s.stdin = fmt.Sprintf(`{"id":"%[1]s-1","n":1,"at":%[2]q}`+"\n"+`{"id":"%[1]s-2","n":2,"at":%[2]q}`, name, at)
		s.ok("append", "n", "--id", "id", "--time", "at")
		s.ok("consume", "n", "g", "--drain", "--exec", "exit 65")
	}
	letters := decodeEach[rheo.DeadLetter](s.t, s.ok("dead-letters", "n", "g", "--each", "--json"))
	first := letters[2].FailedAt
	if letters[3].FailedAt.Before(first) {
		first = letters[3].FailedAt
	}
	return first.Format(time.RFC3339Nano)
}

func (s *shellOf) expectLetters(want string, flags ...string) {
	s.t.Helper()
	var ids []string
	for _, letter := range decodeEach[rheo.DeadLetter](s.t, s.ok(append([]string{"dead-letters", "n", "g", "--each", "--json"}, flags...)...)) {
		ids = append(ids, letter.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		s.t.Errorf("the dead letters with the flags %q are %q, want %q", flags, got, want)
	}
}

// findAdvice returns the arguments of the command that follows purpose. No argument may contain a space.
func findAdvice(t *testing.T, notes, purpose string) []string {
	t.Helper()
	match := regexp.MustCompile(regexp.QuoteMeta(purpose) + `:\s+rheo --store \S+ (.*)`).FindStringSubmatch(notes)
	if match == nil {
		t.Fatalf("no advice %q in\n%s", purpose, notes)
	}
	return strings.Fields(strings.ReplaceAll(match[1], "'", ""))
}

func TestSelectByTimeOfFailure(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	between := s.failTwice()
	s.expectLetters("late-1 late-2", "--failed-since", between)
	s.expectLetters("early-1 early-2", "--failed-before", between, "--failed-since", "1h")
	s.expectLetters("", "--failed-since", "1h", "--since", "1h")
	contains(t, s.ok("dead-letters", "n", "g", "--failed-since", between, "--json"), `"count":2`)
	for _, empty := range []string{"", "--confirm", "0001-01-01T00:00:00Z"} {
		if r := s.run("discard", "n", "g", "--confirm", "--failed-before", empty); r.code != exitUsage {
			t.Errorf("--failed-before %q: %+v", empty, r)
		}
	}

	s.ok("discard", "n", "g", "--failed-before", between, "--where", "payload.n=1", "--confirm")
	s.expectLetters("early-2 late-1 late-2")
	listed := s.run("dead-letters", "n", "g", "--failed-since", between, "--where", "payload.n=2")
	contains(t, s.ok(append(findAdvice(t, listed.stderr, "to see each event"), "--json")...), "late-2")
	s.ok(findAdvice(t, listed.stderr, "to deliver them again")...)
	s.expectLetters("early-2 late-1")
}

func TestNoteAboutTimeOfFailure(t *testing.T) {
	t.Parallel()
	const purpose = "To select by the time of failure"
	s := newShell(t)
	between := s.failTwice()
	for flags, want := range map[string]string{
		"--since 1h":                     "leaves out 4 dead letters",
		"--since 1h --each --json":       "leaves out 4 dead letters",
		"--since 1h --id late-1":         "leaves out 1 dead letter",
		"--before " + between:            "includes 2 dead letters",
		"--since 12h":                    "",
		"--since 1h --reason other":      "",
		"--since 1h --failed-since 1h":   "",
		"--before 1h --failed-before 1h": "",
	} {
		r := s.run(strings.Fields("dead-letters n g " + flags)...)
		if r.code != exitDone || !strings.Contains(r.stderr, want) || strings.Contains(r.stderr, purpose) != (want != "") {
			t.Errorf("%s: want the note %q, got %+v", flags, want, r)
		}
	}

	asked := s.answer("n\n", "discard", "n", "g", "--before", "1h")
	beforeQuestion, _, _ := strings.Cut(asked.stderr, "Go on?")
	contains(t, strings.Join(strings.Fields(beforeQuestion), " "), "includes 4 dead letters that did not fail in this period")
	s.expectLetters("early-1 early-2 late-1 late-2")

	// A script gets the same result as without the note.
	r := s.run("discard", "n", "g", "--before", "1h", "--id", "early-1", "--confirm")
	if r.code != exitDone || r.stdout != "removed 1 dead letter of stream n from group g\n" || !strings.Contains(r.stderr, purpose) {
		t.Errorf("got %+v", r)
	}
	s.ok(findAdvice(t, s.run("redrive", "n", "g", "--since", between).stderr, purpose)...)
	s.expectLetters("early-2")
}
