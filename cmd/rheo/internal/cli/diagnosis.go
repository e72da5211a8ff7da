package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// This file loads and prints the findings of package diagnosis. Commands have no diagnostic rules of their own, so that
// they all name the same cause.

// defaultSample is how long a command measures a backlog's rates.
const defaultSample = 3 * time.Second

// detailsTimeout is how long a command waits for group details before printing what it has.
const detailsTimeout = 10 * time.Second

const sampleHelp = `Backlog rates come from the last few minutes of history that consumers record.
If there is none, the command first measures for 3 seconds. With --json, it
measures only if you give --sample.`

// diagnosedGroup is also the --json output for a group.
type diagnosedGroup struct {
	groupTotal
	Diagnosis diagnosis.Report `json:"diagnosis"`

	state *diagnosis.State
}

func newDiagnosedGroup(s *diagnosis.State) diagnosedGroup {
	return diagnosedGroup{groupTotal: groupTotal{GroupInfo: s.Group}, Diagnosis: diagnosis.Diagnose(s), state: s}
}

// formatAge returns an event's age at the time when the group was counted, so that a slow command doesn't inflate it.
func (g *diagnosedGroup) formatAge(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return formatDuration(g.state.Now.Sub(t))
}

// addSample adds --sample to a command that calls [app.diagnoseGroups].
func (a *app) addSample(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var(sampleFlag{a}, "sample", "measure the rates for this long; 0 skips measuring (default 3s, if none are stored)")
	return cmd
}

type sampleFlag struct{ app *app }

func (sampleFlag) Type() string   { return "DURATION" }
func (sampleFlag) String() string { return "" }

func (f sampleFlag) Set(text string) error {
	f.app.sample = new(time.Duration)
	if text == "0" || text == "0s" {
		return nil
	}
	return durationFlag{f.app.sample, time.Second, 10 * time.Minute}.Set(text)
}

// diagnoseGroups diagnoses the groups that list returns. If it needs to measure a trend, it waits and calls list again.
func (a *app) diagnoseGroups(ctx context.Context, client *rheo.Client, list func() ([]rheo.GroupInfo, error)) ([]diagnosedGroup, error) {
	states, err := a.readStates(ctx, client, list)
	if err != nil {
		return nil, err
	}
	if sample := a.chooseSample(states); sample > 0 {
		if a.noteWidth > 0 && !a.watch {
			a.printNote("measuring the rates for %s…", formatDuration(sample))
		}
		select {
		case <-time.After(sample):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if states, err = a.readStates(ctx, client, list); err != nil {
			return nil, err
		}
	}
	groups := make([]diagnosedGroup, len(states))
	for i := range states {
		groups[i] = newDiagnosedGroup(&states[i])
	}
	return groups, nil
}

func (a *app) readStates(ctx context.Context, client *rheo.Client, list func() ([]rheo.GroupInfo, error)) ([]diagnosis.State, error) {
	askedAt := time.Now()
	groups, err := list()
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	states, err := diagnosis.Reader{Client: client, At: askedAt, History: &a.history}.Read(limited, groups...)
	// Don't print timeouts, because the findings already say what is missing.
	if err != nil && limited.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
		a.printError(err)
	}
	return states, ctx.Err()
}

// chooseSample returns how long to measure. With --json we only measure on request, so that a polling script doesn't
// slow down when a backlog appears.
func (a *app) chooseSample(states []diagnosis.State) time.Duration {
	switch {
	case a.sample != nil:
		sample := *a.sample
		*a.sample = 0 // later --watch updates can use the earlier readings
		return sample
	case !a.json && slices.ContainsFunc(states, func(s diagnosis.State) bool { return s.NeedsTrend() }):
		return defaultSample
	}
	return 0
}

func (a *app) diagnoseGroup(ctx context.Context, group *rheo.Group) (*diagnosedGroup, error) {
	groups, err := a.diagnoseGroups(ctx, group.Stream().Client(), func() ([]rheo.GroupInfo, error) { return groupList{group}.readInfos(ctx) })
	if err != nil {
		return nil, err
	}
	return &groups[0], nil
}

// groupFinding is a finding with its group. The outlook (the backlog forecast) is set on only one finding per group.
type groupFinding struct {
	diagnosis.Finding
	group   *rheo.GroupInfo
	outlook *diagnosis.Outlook
}

// sortFindings returns the findings of all groups, most severe first.
func sortFindings(groups ...diagnosedGroup) (all []groupFinding) {
	for i := range groups {
		g := &groups[i]
		outlook := g.Diagnosis.Outlook
		for _, f := range g.Diagnosis.Findings {
			found := groupFinding{Finding: f, group: &g.GroupInfo}
			if f.Cause != diagnosis.DeadLetters && f.Cause != diagnosis.Missed {
				found.outlook = outlook
				outlook = nil
			}
			all = append(all, found)
		}
	}
	slices.SortStableFunc(all, func(a, b groupFinding) int { return diagnosis.Compare(&a.Finding, &b.Finding) })
	return all
}

// describe returns the finding as full sentences, without its advice.
func (f *groupFinding) describe() string {
	parts := []string{fmt.Sprintf("%s/%s %s.", f.group.Stream, f.group.Name, f.Summary)}
	if f.Detail != "" {
		parts = append(parts, f.Detail)
	}
	if f.Error != "" {
		parts = append(parts, fmt.Sprintf("%.200q.", f.Error))
	}
	if f.outlook != nil {
		parts = append(parts, f.outlook.Text)
	}
	return strings.Join(parts, " ")
}

// formatAdvised formats a finding's suggested command for a shell. It returns "" if c is nil.
func (a *app) formatAdvised(c *diagnosis.Command) string {
	if c == nil {
		return ""
	}
	words := []string{c.Name}
	for _, arg := range c.Args {
		words = append(words, quoteWord(arg))
	}
	if c.Flag != "" {
		words = append(words, c.Flag, quoteWord(c.Value))
	}
	return a.formatCommand(words...)
}

func (a *app) formatGroupFinding(f *groupFinding) string {
	return a.formatFinding(formatSeverity(f.Severity), a.convertFinding(f))
}

func formatSeverity(severity diagnosis.Severity) string {
	label := string(severity)
	if severity == diagnosis.Critical {
		label = strings.ToUpper(label)
	}
	return fmt.Sprintf("%-8s  ", label)
}

func (a *app) printFindings(findings []groupFinding) error {
	var err error
	for i := range findings {
		err = errors.Join(err, a.printText("\n%s", a.formatGroupFinding(&findings[i])))
	}
	return err
}

// printCurrentFindings omits historical findings, which would clutter a list of many groups.
func (a *app) printCurrentFindings(groups ...diagnosedGroup) error {
	return a.printFindings(slices.DeleteFunc(sortFindings(groups...), func(f groupFinding) bool { return f.IsPast() }))
}

// describeUnfinished breaks the unfinished events down by state, omitting zero counts.
func describeUnfinished(g *rheo.GroupInfo) string {
	about := ""
	if g.Estimated {
		about = "about "
	}
	var parts []string
	for _, count := range []struct {
		about string
		n     int64
		name  string
	}{
		{"", g.NotReached, "not reached"},
		{about, g.Ready, "ready"},
		{"", g.InFlight, "in flight"},
		{about, g.WaitingForTime, "waiting for a time"},
		{about, g.WaitingForKey, "waiting for their key"},
	} {
		if count.n > 0 {
			parts = append(parts, count.about+formatNumber(count.n)+" "+count.name)
		}
	}
	text := countOf(g.Unfinished, "event") + " unfinished"
	if len(parts) == 0 {
		return text
	}
	return text + ": " + strings.Join(parts, ", ")
}
