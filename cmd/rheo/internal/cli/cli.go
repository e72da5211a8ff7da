// Package cli implements the rheo command. [Run] returns an exit code instead of exiting, so that tests can call it.
//
// An app is one invocation, with its outputs and global flags. Most files implement one command: its help text, a
// constructor such as newTrimCommand that newRootCommand lists, and its logic. They share these files:
//
//	store.go, store_*.go   withStore opens the store and provides a client
//	flags.go, times.go     flag types, which validate their values
//	output*.go, table.go   printResult and printTable write data to stdout; printNote writes advice to stderr
//	confirm.go, repair.go  confirmation prompts, and the steps that all repair commands share
//	jobs_classes.go        which streams the name of a job queue covers; jobs_groups.go runs a command on their groups
//	errors.go              error messages and exit codes; usagef reports an invalid command line
//	command*.go            the child processes of consume --exec
//
// Scripts rely on commands, flags, exit codes and --json fields, so you may add to them but not change them.
// Human-readable text may change, although the docs and tests quote some of it, and it must fit in 80 columns. Pass
// text from events through formatText, words of suggested commands through quoteWord, and URLs through hidePasswords.
// Rules about events belong in package rheo, and verdicts about groups in package diagnosis.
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

const (
	exitDone   = 0
	exitFailed = 1
	exitUsage  = 2 // the command line is invalid, and nothing was attempted
)

type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	width          int  // stdout's width if it is a terminal, or else 0
	noteWidth      int  // the same for stderr
	canAsk         bool // stdin and stderr are terminals

	stores   map[string]storeKind
	history  diagnosis.History // earlier readings of groups, for trends
	children children          // the running commands of consume --exec
	exit     func(code int)    // os.Exit, except in tests

	logLevel      slog.Level
	logGroups     bool // log lines name the stream and group
	storeFlag     string
	json          bool
	processName   string
	watch         bool
	watchInterval time.Duration
	sample        *time.Duration // nil unless --sample was given
	commandLine   []string
	commandPath   string   // such as "rheo group set"
	args          []string // the positional arguments
	began         bool     // cobra accepted the command line, so later errors aren't usage errors by default
}

// Run runs the command and returns its exit code: 0 for success, 1 for failure, and 2 for an invalid command line. args
// excludes the program name. Cancelling ctx acts like a first Ctrl-C, which lets the command finish its current work.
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
the SQLite file. For tests and caches, ?rheo_allow_data_loss=true accepts a
Redis server or a SQLite file whose settings would lose events.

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
		cmd.Long = wrapLines(cmd.Long, terminalWidth) // cobra's built-in commands have long lines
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
		{"Jobs:", []*cobra.Command{a.newQueuesCommand(), a.newJobsCommand()}},
		{"The store:", []*cobra.Command{
			a.newDashboardCommand(), a.newDoctorCommand(), a.newProveCommand(),
			a.newMigrateCommand(), a.newBenchCommand(), a.newDemoCommand(),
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

// newCommand returns a command. use must name its arguments, as in "info STREAM GROUP", because shell completion
// depends on those names.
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
			a.commandPath = cmd.CommandPath()
			a.args = args
			return run(cmd.Context(), args)
		},
	}
}

// newParentCommand returns a command that only groups subcommands.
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

// version is set by the linker in the prebuilt command (.goreleaser.yaml). A command from "go install" has its version
// in the build information instead.
var version string

func readVersion() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}
