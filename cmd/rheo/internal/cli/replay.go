package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const replayHelp = `Redelivers the selected events to the group, starting with attempt 1.
It does not matter whether they were finished, failed or dead letters. Other
groups are not affected. To preview the selection, use the same flags
with "rheo query".

If the group runs jobs, those that have succeeded or were cancelled do not run
again. The command counts them, and prints the "rheo jobs retry" that runs them.

If the group's filter has lost a type for a while, for example through a typo,
--skipped replays the events that it skipped then and selects again now. It
takes the latest such period, names any others, and needs no other selection.
If the group may have handled some of those events, the command says how many,
and asks on a terminal.

` + filterHelp

func (a *app) newReplayCommand() *cobra.Command {
	var filter rheo.Filter
	var conditions []string
	advice := func(args []string) string {
		return "--since, --where or --skipped; to start over from the beginning:\n  " +
			a.formatCommand("group seek", quoteWord(args[0]), quoteWord(args[1]), "beginning", "--confirm")
	}
	cmd := a.newFilterCommand("replay STREAM GROUP FILTER...", "Redeliver events to a group", cobra.ExactArgs(2), &filter, advice,
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				return a.replayEvents(ctx, c.Stream(args[0]).Group(args[1]), filter, conditions)
			})
		})
	keepConditions(cmd, &conditions)
	a.addSkipped(cmd)
	cmd.Long = replayHelp
	cmd.Example = `  rheo replay quakes alarms --since 24h
  rheo replay quakes alarms --where 'payload.properties.mag >= 6'
  rheo replay quakes alarms --skipped`
	return cmd
}

func (a *app) replayEvents(ctx context.Context, group *rheo.Group, filter rheo.Filter, conditions []string) error {
	stream := group.Stream()
	if err := refuseUnknownPaths(ctx, []*rheo.Stream{stream}, filter); err != nil {
		return err
	}
	var finished *finishedJobs
	var jobsErr error // doesn't stop the replay, which may be urgent
	if runsJobs(ctx, group) {
		finished, jobsErr = a.findFinishedJobs(ctx, group, filter, conditions)
	}
	n, err := a.changeInSteps(ctx, "replaying", countOnly, func(ctx context.Context) (int64, error) {
		return group.Replay(ctx, filter)
	})
	if err != nil {
		return err
	}
	result := map[string]any{"stream": stream.Name(), "group": group.Name(), "replayed": n}
	var removedBefore time.Time
	if len(filter.IDs) == 0 || n < int64(len(filter.IDs)) {
		removedBefore = a.noteRemoved(ctx, stream, filter.Since, filter.Before)
	}
	if !removedBefore.IsZero() {
		result["removed_before"] = removedBefore
	}
	isAllRemoved := !removedBefore.IsZero() && removedBefore.Equal(filter.Before)
	if n == 0 && !isAllRemoved {
		a.printNote("The filter matches no event that the group has already received. Events that it has not reached yet need no replay.")
		a.notePatterns(filter.Keys)
		a.explainNoMatch(ctx, stream, filter)
	}
	if n > 0 {
		defer a.notePauses(ctx, group, readPauses(ctx, group).Delaying(filter.Keys...))
	}
	text := fmt.Sprintf("%s of stream %s will be delivered to group %s again", countOf(n, "event"), stream.Name(), group.Name())
	switch {
	case jobsErr != nil:
		a.printNote("%s\nSuch jobs could not be counted: %s", finishedJobsRule, a.describeError(jobsErr))
	case finished == nil:
	case len(finished.ids) == 0:
		result["finished_jobs"] = 0
	default:
		result["finished_jobs"] = len(finished.ids)
		result["retry_command"] = finished.command
		text += ", but " + countOf(len(finished.ids), "finished job") + " will not run"
		defer a.noteFinishedJobs(finished)
	}
	return a.printResult(result, "%s", text)
}

// addSkipped adds the flag that replaces the command's selection.
func (a *app) addSkipped(cmd *cobra.Command) {
	var isSkipped, confirmed bool
	cmd.Flags().BoolVar(&isSkipped, "skipped", false, "select the events that the group's filter has skipped and selects again")
	addConfirm(cmd, &confirmed)
	replaySelected := cmd.RunE
	replaySkipped := a.newCommand(cmd.Use, cmd.Short, cmd.Args, func(ctx context.Context, args []string) error {
		return a.withStore(ctx, func(c *connection) error {
			return a.replaySkipped(ctx, c.Stream(args[0]).Group(args[1]), confirmed)
		})
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !isSkipped:
			return replaySelected(cmd, args)
		case hasFilter(cmd):
			return usagef("--skipped selects the events by itself, so leave out the other flags that select events")
		}
		return replaySkipped(cmd, args)
	}
}
