// Package cli implements the command rheo. [Run] does everything except ending the process, so that tests can call it.
//
// An app is one run of the command, with its outputs and global flags. Most files have one command: its help, a
// function such as newTrimCommand that newRootCommand lists, and its work. They share these files:
//
//	store.go, store_*.go   withStore opens the store of the URL, and passes a connection with its client
//	flags.go, times.go     kinds of flags, which check their values
//	output*.go, table.go   printResult and printTable write data to stdout, and printNote advice to stderr
//	confirm.go, repair.go  the question before a command destroys something, and the steps of all repairs
//	errors.go              messages and exit codes; usagef makes the error for a wrong command line
//	command*.go            the child processes of consume --exec
//
// Scripts rely on commands, flags, exit codes and the fields of --json, so add to them and change none. Texts for
// people may change, but the docs and the tests quote some. They must fit into 80 columns. A text from an event passes
// formatText, a word of a suggested command quoteWord, and a URL hidePasswords. The rules about events belong in
// package rheo, and the verdicts about groups in package diagnosis.
package cli

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/diagnosis"
)

// The exit codes.
const (
	exitDone   = 0
	exitFailed = 1
	exitUsage  = 2 // the command line is wrong, and nothing was tried
)

// app is one run of the command.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	width          int  // of stdout if it is a terminal, or else 0
	noteWidth      int  // the same for stderr
	canAsk         bool // a person can answer questions

	stores   map[string]storeKind
	history  diagnosis.History // of the groups that the command has read
	children children          // the commands of consume --exec that run now
	exit     func(code int)    // ends the process at once

	logLevel      slog.Level     // only more serious messages are printed
	storeFlag     string         // --store
	json          bool           // --json
	processName   string         // --process-name
	watch         bool           // --watch
	watchInterval time.Duration  // --interval
	sample        *time.Duration // --sample; nil if it is not given
	commandLine   []string
	args          []string // the arguments of the command, without flags
	began         bool     // the command line is correct, and the command has begun
}

// Run runs the command and returns its exit code: 0 for done, 1 for failed, 2 if the command line is wrong. Args are the
// arguments without the name of the program. The end of ctx is like a first Ctrl-C: the command finishes what it has begun.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{
		stdin: stdin, stdout: &sharedWriter{w: stdout}, stderr: &sharedWriter{w: stderr},
		stores: maps.Clone(storeKinds), exit: os.Exit, logLevel: slog.LevelWarn,
	}
	a.width, _ = measureTerminal(stdout)
	a.noteWidth, _ = measureTerminal(stderr)
	a.canAsk = isTerminal(stdin) && isTerminal(stderr)
	return a.run(ctx, args)
}

func (a *app) run(ctx context.Context, args []string) int {
	ctx, stop := a.catchSignals(ctx)
	defer stop()
	a.commandLine = args
	root := a.newRootCommand()
	root.SetArgs(args)
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	command, err := root.ExecuteContextC(ctx)
	return a.reportError(ctx, command, err)
}

const rootHelp = `Rheo keeps events in the database you already have, and delivers them to
groups. A group is a named reader that remembers which events it has finished.
"rheo demo" is a tour on real events, and takes a few seconds.

The store is --store, or else $RHEO_STORE, or else file:./rheo-data:
  file:DIR         a directory, even while your service is using it
  sqlite:FILE      a SQLite database, for processes on one machine
  postgres://...   a PostgreSQL database; run "rheo migrate" first
  mysql://...      a MySQL or MariaDB database; run "rheo migrate" first
  mongodb://...    a MongoDB database; run "rheo migrate" first
  redis://...      a Redis server, or a cluster: redis+cluster://HOST1,HOST2
  memory:          memory, which is gone when the command ends
Driver connection strings also work, such as "host=db user=app". To set the
prefix of table, collection or key names, add ?rheo_prefix=NAME to the URL or to
the SQLite file.

Data goes to stdout, everything else to stderr. With --json, each line of data
is one JSON object. Exit code: 0 success, 1 failure, 2 invalid command line.`

func (a *app) newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "rheo",
		Short:         "Event streams and consumer groups in your own database",
		Long:          rootHelp,
		Example:       "  rheo demo",
		Version:       readVersion(),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommandError(cmd, args[0])
			}
			return cmd.Help()
		},
	}
	root.SetFlagErrorFunc(suggestFlag)
	printHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.Long = wrapLines(cmd.Long, terminalWidth) // cobra's own commands have longer lines
		printHelp(cmd, args)
	})
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages ", ".FlagUsagesWrapped 80 "))
	root.PersistentFlags().StringVar(&a.storeFlag, "store", "", "the `URL` of the store; see rheo --help")
	root.PersistentFlags().BoolVar(&a.json, "json", false, "print data as JSON")
	for _, group := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Streams and their events:", []*cobra.Command{
			a.newStreamCommand(), a.newAppendCommand(), a.newQueryCommand(), a.newTraceCommand(), a.newTailCommand(),
			a.newExportCommand(), a.newImportCommand(), a.newCopyCommand(), a.newTrimCommand(), a.newEraseCommand(),
		}},
		{"Scheduled events:", []*cobra.Command{a.addWatch(a.newScheduledCommand()), a.newCancelCommand()}},
		{"Groups:", []*cobra.Command{
			a.newGroupCommand(), a.newConsumeCommand(), a.addWatch(a.newLagCommand()), a.newWaitCommand(), a.newReplayCommand(),
		}},
		{"Events that fail:", []*cobra.Command{
			a.addWatch(a.newPendingCommand()), a.newRetryNowCommand(), a.newGiveUpCommand(),
			a.addWatch(a.newDeadLettersCommand()), a.newRedriveCommand(), a.newDiscardCommand(),
		}},
		{"The store:", []*cobra.Command{
			a.newDashboardCommand(), a.newDoctorCommand(), a.newProveCommand(),
			a.newMigrateCommand(), a.newSwitchCommand(), a.newBenchCommand(), a.newDemoCommand(),
		}},
	} {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, cmd := range group.commands {
			cmd.GroupID = group.title
			root.AddCommand(cmd)
		}
	}
	return root
}

// newCommand returns a command. Use names its arguments, as in "info STREAM GROUP", and args checks them.
func (a *app) newCommand(
	use, short string, args cobra.PositionalArgs, run func(ctx context.Context, args []string) error,
) *cobra.Command {
	return &cobra.Command{
		Use:                   use,
		Short:                 short,
		Args:                  args,
		DisableFlagsInUseLine: true,
		ValidArgsFunction:     a.completeArgument,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.began = true
			a.args = args
			return run(cmd.Context(), args)
		},
	}
}

// newParentCommand returns a command that only has other commands below it.
func newParentCommand(use, short string, below ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommandError(cmd, args[0])
			}
			return usagef("%s needs a command: %s", cmd.CommandPath(), strings.Join(listCommands(cmd), ", "))
		},
	}
	cmd.AddCommand(below...)
	return cmd
}

func unknownCommandError(cmd *cobra.Command, name string) error {
	cmd.SuggestionsMinimumDistance = 2
	if similar := cmd.SuggestionsFor(name); len(similar) > 0 {
		return usagef("%s has no command %q; did you mean %s?", cmd.CommandPath(), name, strings.Join(similar, " or "))
	}
	return usagef("%s has no command %q, only %s", cmd.CommandPath(), name, strings.Join(listCommands(cmd), ", "))
}

func listCommands(cmd *cobra.Command) []string {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	return names
}

func readVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}
