package cli

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/incidents"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

// onCall runs commands in a terminal of 80 columns, on a store in this process. It catches no signals, so it works in simulated time.
type onCall struct {
	t     *testing.T
	store rheo.Store
}

// run returns stdout and stderr together.
func (o onCall) run(args ...string) string {
	o.t.Helper()
	var output strings.Builder
	both := &sharedWriter{w: &output}
	open := func(context.Context, request) (rheo.Store, func() error, error) {
		return o.store, func() error { return nil }, nil
	}
	a := &app{stdout: both, stderr: both, stores: map[string]storeKind{"memory": {open: open}}, width: terminalWidth, noteWidth: terminalWidth}
	if strings.Contains(strings.Join(args, " "), "--json") {
		a.noteWidth = 0
	}
	root := a.newRootCommand()
	root.SetArgs(append([]string{"--store", "memory:"}, args...))
	_, err := root.ExecuteContextC(o.t.Context())
	if err != nil && args[0] != "wait" && args[0] != "doctor" { // these fail if something is wrong
		o.t.Fatalf("rheo %q: %v", args, err)
	}
	return output.String()
}

func (o onCall) diagnose() (group diagnosedGroup) {
	o.t.Helper()
	must(o.t, json.Unmarshal([]byte(o.run("lag", "--json", "--sample", "3s")), &group))
	return group
}

// askDoctor returns the causes that doctor finds.
func (o onCall) askDoctor() (causes []string) {
	for line := range strings.Lines(o.run("doctor", "--json", "--sample", "3s")) {
		var f database.Finding
		if json.Unmarshal([]byte(line), &f) == nil && f.Cause != "" {
			causes = append(causes, f.Cause)
		}
	}
	return causes
}

// follow runs the command of a finding.
func (o onCall) follow(c *diagnosis.Command) {
	o.t.Helper()
	args := append(strings.Fields(c.Name), c.Args...)
	if c.Flag != "" {
		args = append(args, c.Flag, c.Value)
	}
	for i := range args {
		args[i] = strings.NewReplacer("TIME", "24h", "RATE", "100/s").Replace(args[i])
	}
	if c.Name == "group seek" {
		args = append(args, "--confirm")
	}
	o.run(args...)
}

// TestIncidents checks that each command names the cause of each incident, and that the trouble ends if you follow the advice.
func TestIncidents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, incident := range incidents.All() {
		t.Run(incident.Name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				o := onCall{t, memstore.New(nil)}
				service := incident.Start(t, o.store)
				time.Sleep(incidents.Age)
				o.checkTexts(&incident)
				report := o.diagnose().Diagnosis
				causes := o.askDoctor()
				if incident.Cause == "" {
					if len(report.Findings)+len(causes) > 0 || !report.KeepsUp {
						t.Errorf("a healthy group has %+v, and doctor finds %q", report, causes)
					}
					return
				}
				if len(report.Findings) == 0 || len(causes) == 0 || report.KeepsUp {
					t.Fatalf("the group has %+v, and doctor finds %q", report, causes)
				}
				worst := report.Findings[0]
				if string(worst.Cause) != incident.Cause || string(worst.Severity) != incident.Severity || causes[0] != incident.Cause {
					t.Errorf("the worst finding is %+v, and doctor finds %q", worst, causes)
				}

				if worst.Command != nil && worst.Cause == diagnosis.BeyondEnd { // before a consumer starts
					o.follow(worst.Command)
				}
				if incident.Follow != nil {
					incident.Follow(service)
				}
				if worst.Command != nil && worst.Cause != diagnosis.BeyondEnd {
					o.follow(worst.Command)
				}
				if incident.Then != nil {
					o.run(incident.Then...)
				}
				time.Sleep(4 * time.Minute)
				if after := o.diagnose().Diagnosis; len(after.Findings) > 0 || !after.KeepsUp {
					t.Errorf("after following %q, the group has %+v", worst.Advice, after)
				}
			})
		})
	}
}

func (o onCall) checkTexts(incident *incidents.Incident) {
	o.t.Helper()
	group := []string{incidents.Stream, incidents.Group}
	for _, args := range [][]string{
		{"lag"},
		append([]string{"lag"}, group...), append([]string{"group", "info"}, group...),
		{"group", "list", incidents.Stream},
		{"doctor"},
		{"wait", incidents.Stream, incidents.Group, "--timeout", "7s"},
	} {
		output := o.run(args...)
		o.t.Logf("rheo %s\n%s", strings.Join(args, " "), output)
		for line := range strings.Lines(output) {
			if utf8.RuneCountInString(line) > terminalWidth+1 {
				o.t.Errorf("rheo %q prints a line that is too long: %s", args, line)
			}
		}
		words := strings.Join(strings.Fields(output), " ")
		switch {
		case slices.Contains(args, "info") && strings.Contains(words, " give-up ") != (incident.Cause == "some_failing"):
			o.t.Errorf("rheo %q must offer to give up exactly if one key fails", args)
		case incident.Cause == "" && strings.Contains(words, "orders/billing"):
			o.t.Errorf("rheo %q reports something about a healthy group", args)
		case args[0] == "wait" && strings.Contains(words, "has caught up"): // before its first report
		default:
			contains(o.t, words, incident.Says, incident.Advice)
		}
	}
}
