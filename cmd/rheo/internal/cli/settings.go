package cli

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rheo-go/rheo"
)

const revisionHelp = `A program undoes your change at its next start if it sets the same setting,
unless it has a Revision. In that case, your change lasts until the program
raises its Revision. Without a Revision, a program neither lowers a stream's
limit nor restores one that you have removed.`

type whenMissing int

const (
	createMissing whenMissing = iota
	refuseMissing
)

// asSetCommand adapts a command whose flags are settings, so that it requires at least one and prints each change.
func (a *app) asSetCommand(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		f.Usage, _, _ = strings.Cut(f.Usage, " (default") // an omitted setting keeps its value, so no default applies
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		hasSetting := false
		cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) { hasSetting = hasSetting || f.Changed && f.Name != "confirm" })
		if !hasSetting {
			return usagef("give at least one setting to change")
		}
		a.logLevel = slog.LevelInfo // the library logs the old and new values
		return run(cmd, args)
	}
	return a.refuseEmptyFlags(cmd)
}

// noteStreamRevision tells the user how long their change to a stream's limits will last.
func (a *app) noteStreamRevision(revision int) {
	a.printNote("This stays until a program starts with a Revision above %d. A program without a Revision can only raise a limit, "+
		"remove one or set a first one.", revision)
}

// noteRevision tells the user how long their change to a group's settings will last.
func (a *app) noteRevision(revision int) {
	if revision == 0 {
		a.printNote("A program without a Revision may undo this at its next start.")
		return
	}
	a.printNote("This stays until a program starts with a Revision above %d, or without one.", revision)
}

func (a *app) printLastChange(revision int, change *rheo.ConfigChange) error {
	var lines []string
	if revision > 0 {
		lines = append(lines, fmt.Sprintf("settings of revision %d", revision))
	}
	if change != nil {
		lines = append(lines, fmt.Sprintf("last changed %s by %s:", formatTime(change.Time), formatText(change.Process)))
		for _, setting := range change.Settings {
			lines = append(lines, "- "+formatText(setting.String()))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return a.printText("%s", strings.Join(lines, "\n"))
}
