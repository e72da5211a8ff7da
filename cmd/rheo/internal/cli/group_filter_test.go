package cli

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

// answer runs a command on a terminal, where the user types the answer.
func (s *shellOf) answer(answer string, args ...string) result {
	var stdout, stderr strings.Builder
	a := &app{
		stdin: strings.NewReader(answer), stdout: &sharedWriter{w: &stdout}, stderr: &sharedWriter{w: &stderr},
		stores: storeKinds, canAsk: true,
	}
	code := a.run(s.t.Context(), s.args(args))
	return result{code, stdout.String(), stderr.String()}
}

// fillJobs creates a group g of the stream jobs that has finished an sms, has a mail that waits for a retry, and has not
// reached two more mails, or a fax that its filter excludes. A reminder is scheduled.
func (s *shellOf) fillJobs() {
	s.ok("stream", "create", "jobs", "--partitions", "3")
	s.ok("group", "create", "jobs", "g", "--type", "mail", "--type", "sms", "--type", "reminder", "--min-retry-delay", "1h", "--ordering", "none")
	appendJobs := func(lines string, flags ...string) {
		s.stdin = lines
		s.ok(append([]string{"append", "jobs", "--type", "kind", "--key", "to"}, flags...)...)
	}
	appendJobs(`{"kind":"sms","to":"a"}`)
	s.ok("consume", "jobs", "g", "--drain")
	appendJobs(`{"kind":"mail","to":"a","n":1}`)
	s.run("consume", "jobs", "g", "--drain", "--exec", "exit 1")
	appendJobs(`{"kind":"mail","to":"b","n":2}` + "\n" + `{"kind":"mail","to":"c","n":3}` + "\n" + `{"kind":"fax","to":"d"}`)
	appendJobs(`{"kind":"reminder","to":"a","n":4}`, "--delay", "1h")
}

func (s *shellOf) readConfig() string {
	var info struct{ Config rheo.GroupConfig }
	must(s.t, json.Unmarshal([]byte(s.ok("group", "info", "jobs", "g", "--json")), &info))
	return string(rheo.JSON(info.Config))
}

func TestGroupSetAsksBeforeSkipping(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.fillJobs()
		before := s.readConfig()
		for command, want := range map[string]string{
			"set --type none":                    "skips 3 waiting events and 1 scheduled event.",
			"create --type mial":                 "skips 3 waiting events and 1 scheduled event.",
			"set --type mail --ordering key":     "skips 1 scheduled event.",
			"set --key a":                        "skips 2 waiting events.",
			"set --where payload.n>1":            "skips 1 waiting event.",
			"set --where sequence>0 --type mail": "skips 1 scheduled event.",
		} {
			r := s.answer("n\n", strings.Fields("group "+command+" jobs g")...)
			if r.code != exitFailed || !strings.Contains(r.stderr, want) || s.readConfig() != before {
				s.t.Errorf("%s: want %q and no change, got %+v", command, want, r)
			}
		}
		for _, harmless := range []string{"--max-attempts 3", "--type mail --type reminder", "--where payload.n>0", "--where sequence>=1"} {
			if r := s.answer("n\n", strings.Fields("group set jobs g "+harmless)...); r.code != exitDone {
				s.t.Errorf("%s: %+v", harmless, r)
			}
		}
	})
}

func TestGroupSetSkipsWithConsent(t *testing.T) {
	t.Parallel()
	set := strings.Fields("group set jobs g --type none")
	for name, run := range map[string]func(s *shellOf) result{
		"yes":       func(s *shellOf) result { return s.answer("y\n", set...) },
		"--confirm": func(s *shellOf) result { return s.answer("n\n", append(slices.Clone(set), "--confirm")...) },
		"script":    func(s *shellOf) result { return s.run(set...) },
	} {
		s := newShell(t)
		s.fillJobs()
		r := run(s)
		if r.code != exitDone || strings.Contains(r.stderr, "Go on?") != (name == "yes") {
			t.Errorf("%s: %+v", name, r)
		}
		contains(t, r.stderr, "the filter has lost types")
		contains(t, s.readConfig(), `"types":["none"]`)
	}
}

func TestAdviceToRemoveAFilter(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.fillJobs()
		contains(s.t, s.ok("group", "set", "--help"), "To remove the filter", "--where 'sequence > 0'")
		contains(s.t, s.answer("n\n", "group", "set", "jobs", "g", "--type", "none").stderr, "group set jobs g --where 'sequence > 0'")
		if r := s.run("group", "set", "jobs", "g", "--confirm"); r.code != exitUsage {
			s.t.Errorf("--confirm counts as a setting: %+v", r)
		}
		if r := s.answer("n\n", "group", "set", "jobs", "g", "--where", "sequence > 0"); r.code != exitDone {
			s.t.Errorf("got %+v", r)
		}
		contains(s.t, s.ok("consume", "jobs", "g", "--limit", "3"), "fax")
	})
}
