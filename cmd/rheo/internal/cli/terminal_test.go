package cli

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
)

func TestWrapLines(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"fits  as  it  is":                       "fits  as  it  is",
		"größer größer größer größer\nnext":      "größer größer größer\ngrößer\nnext",
		"see /a/path/that/is/much/too/long":      "see\n/a/path/that/is/much/too/long",
		`  rheo lag 'it'\''s  a b' billing`:      "  rheo lag \\\n    'it'\\''s  a b' \\\n    billing",
		"  ALTER SYSTEM SET fsync = on; -- copy": "  ALTER SYSTEM SET fsync = on; -- copy",
	} {
		if got := wrapLines(text, 20); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
		if got := wrapLines(text, 0); got != text {
			t.Errorf("a pipe gets\n%s", got)
		}
	}
}

func TestNarrowTable(t *testing.T) {
	t.Parallel()
	table := newTable("STREAM", "GROUP", ">UNFINISHED")
	table.add("orders", "mail", "1,000")
	table.add("orders", "billing-eu", "7")
	table.add("orders", "billing-north-america", "12")
	var b strings.Builder
	if err := (&app{stdout: &b, width: 29}).printTable(table); err != nil {
		t.Fatal(err)
	}
	const want = `STREAM  GROUP      UNFINISHED
orders  mail            1,000
orders  billing-eu          7
orders  billing-north-america
                           12
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}

func TestHeadingsMakeRoomForNames(t *testing.T) {
	t.Parallel()
	table := newTable("STREAM", "GROUP", ">DEAD LETTERS")
	table.add("appointments", "export", "7")
	table.add("sms", "sender", "0")
	var b strings.Builder
	if err := (&app{stdout: &b, width: 29}).printTable(table); err != nil {
		t.Fatal(err)
	}
	const want = `                         DEAD
STREAM        GROUP   LETTERS
appointments  export        7
sms           sender        0
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}

func TestOutputFitsTerminal(t *testing.T) {
	t.Parallel()
	const stream, group = "customer-orders-from-the-european-shop", "send-confirmation-mails-to-customers"
	s := newShell(t)
	for _, c := range []struct {
		code int
		args string
	}{
		{exitDone, "stream create S --max-age 30d --max-events 1000000 --abandoned-after 7d"},
		{exitDone, "group create S G --max-attempts 1"},
		{exitDone, "append S"},
		{exitDone, "consume S G --until-empty --exec false"},
		{exitDone, "lag"},
		{exitDone, "stream list"},
		{exitDone, "stream info S"},
		{exitDone, "group list S"},
		{exitDone, "group info S G"},
		{exitDone, "dead-letters S G"},
		{exitDone, "redrive S G"},
		{exitDone, "group set S G --ordering partition"},
		{exitDone, "consume S G --until-empty --exec false"},
		{exitDone, "dead-letters S G"},
		{exitDone, "redrive S G"},
		{exitDone, "group set S G --strict-order"},
		{exitDone, "group info S G"},
		{exitDone, "tail S --start beginning --limit 1"},
		{exitDone, "completion bash --help"},
		{exitFailed, "lag S S"},
		{exitFailed, "stream create S --partitions 2"},
		{exitUsage, "group delete S G"},
		{exitUsage, "xyz"},
	} {
		var text strings.Builder
		out := &sharedWriter{w: &text}
		a := &app{stdin: strings.NewReader("1"), stdout: out, stderr: out, stores: storeKinds, width: terminalWidth, noteWidth: terminalWidth}
		args := strings.Fields(strings.NewReplacer("S", stream, "G", group).Replace(c.args))
		if code := a.run(t.Context(), s.args(args)); code != c.code {
			t.Fatalf("%s: exit %d\n%s", c.args, code, &text)
		}
		for line := range strings.SplitSeq(text.String(), "\n") {
			isOnlyPath := strings.Trim(line, ` \`) == s.store // a word is never broken
			if len([]rune(line)) > terminalWidth && !isOnlyPath {
				t.Errorf("%s: too wide: %s", c.args, line)
			}
		}
	}
}

func TestFindNearest(t *testing.T) {
	t.Parallel()
	names := []string{"a", "mail", "orders", "orders-eu", "payments"}
	for typed, want := range map[string]string{
		"order": "orders", "ORDERS": "orders", "mial": "mail", "orders_eu": "orders-eu", "pay": "payments", "paymnts": "payments",
		"b": "", "o": "", "users": "", "": "",
	} {
		if got, ok := findNearest(typed, names); got != want || ok != (want != "") {
			t.Errorf("%q: %q, %v; want %q", typed, got, ok, want)
		}
	}
}

func TestMistypedNames(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "orders")
	s.ok("group", "create", "orders", "billing")
	for args, want := range map[string]string{"query odrers": "orders", "lag orders biling": "billing", "lag --wacth": "--watch"} {
		r := s.run(strings.Fields(args)...)
		if r.code == exitDone || !strings.Contains(r.stderr, "did you mean "+want+"?") || strings.Contains(r.stderr, "create") {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestWatchShowsChanges(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	p := s.start("lag", "--watch", "--interval", "20ms", "--json")
	contains(t, p.line(), `"unfinished":1`)
	s.ok("append", "n")
	await.Within(t, patience, "the new event is counted", func() bool { return strings.Contains(p.line(), `"unfinished":2`) })
	if err := p.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if _, code := p.rest(); code != exitDone {
		t.Errorf("exit %d\n%s", code, &p.stderr)
	}
}

func TestWatchSurvivesOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		results, began := []error{nil, rheo.ErrUnavailable, nil, rheo.ErrNotFound}, time.Now()
		err := (&app{stdout: &text, stderr: &text}).watchOutput(t.Context(), func() (err error) {
			err, results = results[0], results[1:]
			return err
		})
		if !errors.Is(err, rheo.ErrNotFound) || time.Since(began) != 6*time.Second {
			t.Errorf("ended after %v with %v", time.Since(began), err)
		}
		contains(t, text.String(), "00:00:02Z\nrheo: store unavailable\n")
	})
}

func TestScreenNeverScrolls(t *testing.T) {
	t.Parallel()
	got := formatScreen("a line that is much too long\n2\n3\n4\n", 20, 4)
	want := moveToTop + clearLine + "a line that is much…\n" + clearLine + "2\n" + clearLine + "… and 2 more lines\n" + clearBelow
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// runInTerminal runs a command as if its output had 80 columns.
func (s *shellOf) runInTerminal(args ...string) result {
	var stdout, stderr strings.Builder
	a := &app{
		stdin: strings.NewReader(s.stdin), stdout: &sharedWriter{w: &stdout}, stderr: &sharedWriter{w: &stderr},
		stores: storeKinds, width: terminalWidth, noteWidth: terminalWidth,
	}
	code := a.run(s.t.Context(), s.args(args))
	return result{code, stdout.String(), stderr.String()}
}

func TestErrorsDoNotRepeatHugeInput(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	for _, huge := range []string{strings.Repeat("ä", 10_000), strings.Repeat("a b\n", 5000)} {
		for _, c := range []struct{ command, stdin, want string }{
			{"HUGE", "", "has no command"},
			{"lag --HUGE", "", "unknown flag"},
			{"stream create HUGE", "", "must have 1 to 255"},
			{"group info n HUGE", "", "must have 1 to 255"},
			{"query n --limit HUGE", "", "--limit"},
			{"query n --since HUGE", "", "is not a time"},
			{"query n --where HUGE", "", "--where"},
			{"erase HUGE", "", "say which events"},
			{"append n HUGE", "", "open"},
			{"append n --id id", `{HUGE:1}`, "nothing was appended"},
			{"append n --number n", "k,n\na,HUGE\n", "nothing was appended"},
			{"import n -", `{"timestamp":HUGE}`, "not an exported event"},
		} {
			args := strings.Fields(c.command)
			for i := range args {
				args[i] = strings.Replace(args[i], "HUGE", huge, 1)
			}
			s.stdin = strings.Replace(c.stdin, "HUGE", string(rheo.JSON(huge)), 1)
			r := s.run(args...)
			if r.code == exitDone || len(r.stderr) > 1200 || !strings.Contains(r.stderr, c.want) {
				t.Errorf("%s: exit %d, %d bytes: %.1200q", c.command, r.code, len(r.stderr), r.stderr)
			}
		}
	}
}
