package cli

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

func TestFormatNumber(t *testing.T) {
	t.Parallel()
	for n, want := range map[int64]string{
		0: "0", 7: "7", 999: "999", 1000: "1,000", 1707: "1,707", 999_999: "999,999", 12_345_678: "12,345,678",
		-7: "-7", -999: "-999", -1000: "-1,000", -123_456: "-123,456",
	} {
		if got := formatNumber(n); got != want {
			t.Errorf("%d: %s, want %s", n, got, want)
		}
	}
}

func TestFormatDuration(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		0: "0s", 1500 * time.Microsecond: "2ms", 61 * time.Second: "1m1s", 90*time.Minute + 10*time.Second: "1h30m", 72 * time.Hour: "3 days",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}

func TestTable(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	table := newTable(">N", "NAME")
	table.add("1", "größer")
	table.add("1,000", "b")
	if err := (&app{stdout: &b}).printTable(table); err != nil {
		t.Fatal(err)
	}
	if want := "    N  NAME\n    1  größer\n1,000  b\n"; b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}

func TestHidePasswords(t *testing.T) {
	t.Parallel()
	for store, leaks := range map[string][]string{
		"postgres://user:s3cret@host/db":              {"s3cret"},
		"postgres://user:p%40ss@host/db":              {"p%40ss", "p@ss"},
		"redis://:s3cret@host:6379/0":                 {"s3cret"},
		"postgres://user:a/b@c@host/db":               {"a/b@c"},
		"postgres://host/db?user=x&password=s3cret":   {"s3cret"},
		"mongodb://u:s3cret@h1,h2/db?replicaSet=rs":   {"s3cret"},
		"postgres://h/db?sslpassword=abc&sslmode=off": {"abc"},
		"postgres://user:a?b@host/db":                 {"a?b"},
		"postgres://user:s3cret@host/db?x=a@b":        {"s3cret"},
		"--store=postgres://user:s3cret@host/db":      {"s3cret"},
	} {
		a := &app{commandLine: []string{store}}
		text := a.hidePasswords("cannot open " + store + ": " + strings.Join(leaks, " "))
		var log strings.Builder
		a.stderr = &log
		a.newLogger().Warn("store "+store, "error", errors.New(store), "words", leaks)
		text += log.String()
		for _, leak := range leaks {
			if strings.Contains(text, leak) {
				t.Errorf("%s leaks in %s", leak, text)
			}
		}
		if !strings.Contains(text, "xxxxx") {
			t.Errorf("nothing is hidden in %s", text)
		}
	}
	a := &app{storeFlag: "postgres://postgres:postgres@h/postgres"}
	if got, want := a.hidePasswords(a.storeFlag+" is a postgres: store"), "postgres://postgres:xxxxx@h/postgres is a postgres: store"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestHelp checks that all help fits a terminal.
func TestHelp(t *testing.T) {
	t.Parallel()
	root := (&app{}).newRootCommand()
	for commands := []*cobra.Command{root}; len(commands) > 0; commands = commands[1:] {
		cmd := commands[0]
		commands = append(commands, cmd.Commands()...)
		text := cmd.Long + "\n" + cmd.UsageString()
		for line := range strings.Lines(text) {
			if n := len([]rune(strings.TrimRight(line, "\n"))); n > terminalWidth {
				t.Errorf("%s: %d characters: %s", cmd.CommandPath(), n, line)
			}
		}
	}
}

// TestCompletion checks that the shell completes names from the store.
func TestCompletion(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.createOne(t)
	for want, args := range map[string][]string{
		"n\n:4\n":                    {"__complete", "group", "info", ""},
		"g\n:4\n":                    {"__complete", "group", "info", "--watch", "n", ""},
		"key\npartition\nnone\n:4\n": {"__complete", "group", "create", "n", "h", "--ordering", ""},
		":0\n":                       {"__complete", "append", "n", ""},
		":4\n":                       {"__complete", "lag", "nope", ""},
	} {
		if got := s.ok(args...); got != want {
			t.Errorf("%q: %q, want %q", args, got, want)
		}
	}
}

func TestFlagValues(t *testing.T) {
	t.Parallel()
	noon := time.Date(2018, 2, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"2018-02-01T12:00:00Z": noon, "2018-02-01T14:00:00+02:00": noon, "1517486400000": noon, "2018-02-01 12:00": noon,
		"2018-02-01": noon.Add(-12 * time.Hour), "2018-02-01T12:00:00.5Z": noon.Add(500 * time.Millisecond),
	} {
		if got, err := parseTime(text); err != nil || !got.Equal(want) {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	if got, err := parseTime("24h"); err != nil || time.Since(got).Round(time.Minute) != 24*time.Hour {
		t.Errorf("24h: %v, %v", got, err)
	}
	for text, want := range map[string]rheo.Position{
		"beginning": rheo.Beginning, "end": rheo.End, "0": "0", "150": "150", "3.0.12": "3.0.12",
		"2018-02-01T12:00:00Z": rheo.PositionAt(noon), "2018-02-01 12:00": rheo.PositionAt(noon),
	} {
		if got, err := parsePosition(text); err != nil || got != want {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{"-1", "1.", "middle", ""} {
		if got, err := parsePosition(text); err == nil {
			t.Errorf("%q is the position %q", text, got)
		}
	}
}

func TestProgressLine(t *testing.T) {
	t.Parallel()
	p := &progress{label: "appending x", total: 200, done: func() int64 { return 100 }, began: time.Now()}
	if got, want := p.formatLine(), "appending x  [###############...............] 50%  0s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	p.total = 0
	if got, want := p.formatLine(), "appending x  0s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	var nothing *progress
	nothing.stop()
}
