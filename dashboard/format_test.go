package dashboard

import (
	"net/url"
	"slices"
	"testing"
	"time"
)

func TestFormatJSON(t *testing.T) {
	t.Parallel()
	document := []byte(`{"a":[1,{}],"b": "x, {\"y\"}","c":{"d":null}}`)
	want := `{
  "a": [
    1,
    {}
  ],
  "b": "x, {\"y\"}",
  "c": {
    "d": null
  }
}`
	if got, complete := formatJSON(document, 1000); got != want || !complete {
		t.Errorf("%s (complete: %t)", got, complete)
	}
	if got, complete := formatJSON(document, 5); len(got) > 20 || complete {
		t.Errorf("%s (complete: %t)", got, complete)
	}
	if got, want := summarizeJSON(document), `"a": [1, {}], "b": "x, {\"y\"}", "c": {"d": null}`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestSearchFlags checks that a search becomes the flags of the command line that select the same events.
func TestSearchFlags(t *testing.T) {
	t.Parallel()
	s := parseSearch(url.Values{
		"type": {"a b"}, "since": {"24h"}, "before": {"2026-01-31T18:00:00Z"},
		"field": {"payload.total", "payload.a b", "id", "payload.tag", "metadata.x", ""},
		"op":    {">=", "=", "in", "=", "exists", "="},
		"value": {"100", `"5"`, "1, 2", "new", "", ""},
	})
	want := []string{
		"--type", "a b", "--since", "24h", "--before", "2026-01-31T18:00:00Z", "--where", "payload.total >= 100",
		"--where", `payload.a\ b = "5"`, "--where", `id in ["1","2"]`, "--where", `payload.tag = "new"`, "--where", "metadata.x exists",
	}
	if got := s.flags(); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if _, err := s.filter(); err != nil {
		t.Error(err)
	}
	s.Since = "soon"
	if _, err := s.filter(); err == nil {
		t.Error("no error for a wrong time")
	}
}

func TestFormatDuration(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		0: "now", 59*time.Second + 600*time.Millisecond: "1 min", 90 * time.Second: "2 min", 59*time.Minute + 40*time.Second: "1 h",
		47 * time.Hour: "47 h", 72 * time.Hour: "3 days", 2000 * 24 * time.Hour: "2,000 days",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("%v: %s, want %s", d, got, want)
		}
	}
}

func TestFormatCommand(t *testing.T) {
	t.Parallel()
	if got, want := formatCommand("redrive", "a-b", "it's; rm -rf /", ""), `redrive a-b 'it'\''s; rm -rf /' ''`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	v := &view{Dashboard: &Dashboard{options: Options{Command: "rheo"}}}
	for want, got := range map[string]string{
		`rheo cancel s n --key -k`:                    v.Command("cancel", []string{"s", "n"}, "--key", "-k"),
		`rheo cancel --key k -- s --store=memory:`:    v.Command("cancel", []string{"s", "--store=memory:"}, "--key", "k"),
		`rheo tail '=ls' --key 'a'\\''\''b'`:          v.Command("tail", []string{"=ls"}, "--key", `a\'b`),
		`rheo tail s --key $'\033[201~\047\015ls'`:    v.Command("tail", []string{"s"}, "--key", "\x1b[201~'\rls"),
		`rheo tail s --key $'a\342\200\256b\134\012'`: v.Command("tail", []string{"s"}, "--key", "a\u202eb\\\n"),
	} {
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
