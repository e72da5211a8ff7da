package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
)

const doctorHelp = `Finds problems with the store and explains how to fix them. It checks
the server, its clock and durability settings, the schema and the indexes. Then
it looks for streams that grow without a limit, groups that stall, fail or
fall behind, new dead letters and hot partitions. It only reads.

  PROBLEM  events can be lost, or are not handled until somebody acts
  warning  somebody should look at it
  note     good to know, and often intended
  skipped  there is nothing to check, or no permission to check it

The exit code is 1 if there is a problem. With --strict, a warning is enough.`

func (a *app) newDoctorCommand() *cobra.Command {
	var strict bool
	cmd := a.newCommand("doctor [--strict]", "Find problems with a store and suggest fixes", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			d := &doctor{app: a, counts: make(map[database.Level]int)}
			if err := d.examineStore(ctx); err != nil {
				return err
			}
			problems := d.counts[database.Problem]
			warnings := d.counts[database.Warning]
			summary := countOf(problems, "problem") + ", " + countOf(warnings, "warning")
			if problems > 0 || strict && warnings > 0 {
				return errors.New(summary)
			}
			fmt.Fprintln(a.stderr, summary)
			return nil
		})
	cmd.Long = doctorHelp
	cmd.Flags().BoolVar(&strict, "strict", false, "also fail if there is a warning")
	return a.addSample(cmd)
}

type doctor struct {
	app    *app
	counts map[database.Level]int

	// Set by checkSchema.
	conn    *connection
	streams []streamState

	deadLetters database.Findings // set by checkGroups
}

func (d *doctor) examineStore(ctx context.Context) (err error) {
	_, r, err := d.app.findStoreKind(d.app.storeURL(), using)
	if err != nil {
		return err
	}
	db, err := openDatabase(ctx, r, nil)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, db.Close(ctx))
		if d.conn != nil {
			err = errors.Join(err, d.conn.close())
		}
	}()
	for _, check := range append(db.Checks(), d.listStreamChecks()...) {
		found := check.Run(ctx)
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, f := range found {
			d.counts[f.Level]++
			if err := d.printFinding(f); err != nil {
				return err
			}
		}
		if check.Essential && found.Has(database.Problem) {
			return errors.New("the other checks cannot run until this is fixed")
		}
	}
	return nil
}

func (d *doctor) printFinding(f database.Finding) error {
	f.Text = d.app.hidePasswords(f.Text)
	level := string(f.Level)
	if f.Level == database.Problem {
		level = strings.ToUpper(level)
	}
	return d.app.printResult(f, "%s", d.app.formatFinding(fmt.Sprintf("%-7s  %-12s  ", level, f.Check), f))
}

// formatFinding formats a finding. It doesn't wrap the suggested command, so that the command can be copied.
func (a *app) formatFinding(label string, f database.Finding) string {
	lines := []string{a.formatAfter(label, f.Text)}
	if f.Advice != "" {
		lines = append(lines, a.formatAfter(strings.Repeat(" ", len(label)), f.Advice))
	}
	indent := len(label) + 2
	for line := range strings.SplitSeq(f.Command, "\n") { // indent a long command less, so that it fits
		indent = max(2, min(indent, terminalWidth-len(line)))
	}
	for line := range strings.Lines(f.Command) {
		lines = append(lines, strings.Repeat(" ", indent)+formatText(strings.TrimSpace(line)))
	}
	return strings.Join(lines, "\n")
}

// formatAfter joins a label and its text. In a pipe they stay on one line, so that grepping for the label shows the
// whole text.
func (a *app) formatAfter(label, text string) string {
	if a.width == 0 {
		return label + strings.TrimSpace(formatText(text))
	}
	return wrapAfter(label, text)
}

// wrapAfter wraps text to 80 columns, with a hanging indent after label.
func wrapAfter(label, text string) string {
	lines := fillLines(strings.Fields(formatText(text)), terminalWidth-len(label))
	return label + strings.Join(lines, "\n"+strings.Repeat(" ", len(label)))
}
